package fleet

import (
	"context"
	"fmt"
	"net"
	"strconv"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/provision/cluster"
)

// latestSnapshot takes a snapshot of the member that has the highest revision. Every host
// must answer, because any of them may have the latest data.
func (f *Fleet) latestSnapshot(ctx context.Context, hosts []string) (*Snapshot, error) {
	var latest *Snapshot
	for _, host := range hosts {
		s, err := f.Snapshot(ctx, host)
		if err == nil && s.Revision == 0 {
			_ = s.Close()
			err = fmt.Errorf("%s: the revision of etcd's database can't be read", host)
		}
		if err != nil {
			if latest != nil {
				_ = latest.Close()
			}
			return nil, fmt.Errorf("%w; stop etcd on that host and try again, or leave the host out of -from and lose any writes that only it has", err)
		}
		if latest == nil || s.Revision > latest.Revision {
			s, latest = latest, s
		}
		if s != nil {
			_ = s.Close()
		}
	}
	return latest, nil
}

// atLoopback returns a copy of an etcd member whose client URL uses the loopback address. If the
// host's address changed after the member started, the member answers only on the loopback address.
func atLoopback(m cluster.Member) cluster.Member {
	m.ClientURL = "https://" + net.JoinHostPort("127.0.0.1", strconv.Itoa(plan.EtcdClientPort))
	return m
}
