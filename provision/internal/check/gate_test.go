package check

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/ssh"
	"github.com/kinstall/kinstall/provision/sshtest"
)

// When a wait times out, its last attempt fails only because it is canceled. The error must
// therefore report why the previous attempt failed.
func TestWaitingInVainKeepsTheCause(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	checks := withFactor(1)
	ctx, end := context.WithCancelCause(t.Context())
	defer end(nil)
	crashes, attempts := errors.New("the pod crashes"), 0
	err := checks.until(ctx, func(string) {}, func(ctx context.Context) error {
		if attempts++; attempts == 1 {
			return crashes
		}
		end(context.DeadlineExceeded)
		return ctx.Err()
	})
	if !errors.Is(err, crashes) {
		t.Error(err)
	}
}

// If sshd prohibits port forwarding, the wait ends at once, because retries can't succeed.
func TestWaitEndsWithProhibitedForwarding(t *testing.T) {
	s := sshtest.New(t, sshtest.Options{NoForwarding: true})
	host := inventory.Host{Name: "emei", Address: netip.MustParseAddr(s.Host),
		SSH: inventory.SSH{User: "root", Port: s.Port, KeyFiles: []string{s.ClientKey}, KnownHosts: s.KnownHosts, Timeout: 10 * time.Second}}
	f := fleet.New(&inventory.Inventory{Hosts: []inventory.Host{host}}, nil, fleet.Options{})
	t.Cleanup(func() { f.Close() })
	tries := 0
	err := New(&step.Session{Fleet: f}, nil).until(t.Context(), func(string) {}, func(ctx context.Context) error {
		tries++
		_, err := f.DialFrom("emei")(ctx, "tcp", "127.0.0.1:2379")
		return errors.New("0 of 1 members healthy: " + err.Error()) // the wait must end even though this error does not wrap the SSH error
	})
	if tries != 1 || err == nil || !strings.Contains(ssh.Hint(err), "AllowTcpForwarding") {
		t.Errorf("%d tries: %v; hint %q", tries, err, ssh.Hint(err))
	}
}

func TestTimeoutFactorExtendsEachAttempt(t *testing.T) {
	checks := withFactor(3)
	_ = checks.until(t.Context(), func(string) {}, func(ctx context.Context) error {
		if deadline, _ := ctx.Deadline(); time.Until(deadline) <= 2*tryTimeout {
			t.Errorf("the attempt has %s", time.Until(deadline))
		}
		return nil
	})
}

func TestExpiredWaitNamesTimeoutFactor(t *testing.T) {
	f := withFactor(3).Fleet
	ctx, cancel := f.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	err := New(&step.Session{Fleet: f}, nil).until(ctx, func(string) {}, func(context.Context) error { return errors.New("not ready") })
	if want := "timed out after 3ms (cluster.timeout_factor): not ready"; err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func withFactor(factor int) Cluster {
	return New(&step.Session{Fleet: fleet.New(&inventory.Inventory{Cluster: inventory.Cluster{TimeoutFactor: factor}}, nil, fleet.Options{})}, nil)
}
