package etcd

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/membership"
)

// If the hosts' etcd data has different cluster IDs, the ID that most hosts have identifies the
// current cluster. If the etcd that responds has another ID, it is reported as a leftover of an
// earlier cluster, unless it was restored from a backup.
func TestPreflightLeftoverEtcdData(t *testing.T) {
	memberHosts := func(clusters ...uint64) []membership.Host {
		var memberHosts []membership.Host
		for i, id := range clusters {
			memberHosts = append(memberHosts, membership.Host{Host: []string{"shaolin", "wudang", "emei"}[i], Wanted: true, Directory: "/var/lib/etcd/member", Whose: fact.EtcdData{MemberID: id * 10, ClusterID: id}})
		}
		return memberHosts
	}
	for _, tt := range []struct {
		name        string
		memberHosts []membership.Host
		answering   uint64
		revision    int64
		want        []string
	}{
		{"one cluster", memberHosts(7, 7, 7), 7, 1, nil},
		{"one host of another", memberHosts(7, 7, 8), 7, 1, nil}, // this case is reported by membership.Plan instead
		{"the earlier one answers", memberHosts(8, 7, 7), 8, 1, []string{"shaolin: its etcd still runs with the data of an earlier cluster; wudang and emei have formed a new cluster"}},
		{"it was restored, and lost machines come back", memberHosts(8, 7, 7), 8, RevisionBump + 5000, nil},
		{"members that are new", memberHosts(8, 0, 0), 8, 1, nil},
	} {
		var got []string
		for _, p := range earlierCluster(tt.memberHosts, fact.EtcdMembers{ClusterID: tt.answering, Revision: tt.revision}) {
			got = append(got, p.Host+": "+p.Summary)
		}
		if diff := cmp.Diff(tt.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", tt.name, diff)
		}
	}
}
