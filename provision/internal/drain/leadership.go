package drain

import (
	"context"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/service"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// Leadership moves etcd's leadership away from a host. A leader drops the writes
// that arrive during the transfer, so the API servers are suspended for that second.
//
// Errors are ignored: a leader that stops also transfers its leadership, and suspended API servers
// resume by themselves.
func Leadership(ctx context.Context, s *step.Session, host string, report func(string)) {
	ctx, cancel := s.Fleet.WithTimeout(ctx, step.PatchTimeout)
	defer cancel()
	members, config, err := s.Etcd(ctx)
	if err != nil || len(members) < 2 {
		return
	}
	if leader, _ := cluster.LeaderName(ctx, members, config); leader != host {
		return
	}
	onServers := func(label, script string) {
		var group panics.Group
		for _, name := range s.Fleet.HostsWith(inventory.RoleMaster) {
			group.Go(func() error {
				m, err := s.Fleet.Connect(ctx, name)
				if err != nil {
					return err
				}
				return m.Script(ctx, label, script)
			})
		}
		_ = group.Wait()
	}
	report("transferring etcd's leadership")
	onServers("suspend the API server", pauseAPIServer)
	_ = cluster.TransferLeadership(ctx, members, config, host)
	onServers("resume the API server", resumeAPIServer)
}

// findAPIServer is a script that sets $pids to the processes of the API server's pod.
var findAPIServer = service.FindOldPodScript(resource.StaticPod{Name: "kube-apiserver"}, "") +
	`pids=$([ -z "$pod" ] || cat "$pod"/*/cgroup.procs 2>/dev/null || true)
[ -n "$pids" ] || exit 0
`

// pauseAPIServer is a script that suspends the host's API server, and waits for etcd to commit that
// server's last writes. A separate process resumes the server after 3 s, even if kinstall is killed.
var pauseAPIServer = findAPIServer + `setsid sh -c 'sleep 3; kill -CONT "$@"' resume $pids </dev/null >/dev/null 2>&1 &
kill -STOP $pids
sleep 0.3
`

// resumeAPIServer is a script that ends the pause of pauseAPIServer.
var resumeAPIServer = findAPIServer + "kill -CONT $pids\n"
