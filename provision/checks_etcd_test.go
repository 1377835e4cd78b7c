package provision

import (
	"testing"

	"github.com/kinstall/kinstall/provision/cluster"
)

func TestMayStopMember(t *testing.T) {
	well := func(names ...string) (members []cluster.MemberHealth) {
		for _, name := range names {
			members = append(members, cluster.MemberHealth{Name: name})
		}
		return members
	}
	ill := cluster.MemberHealth{Name: "emei", Problem: "connection refused"}
	for _, c := range []struct {
		name   string
		health cluster.Health
		want   bool
	}{
		{"all well", cluster.Health{Members: well("shaolin", "wudang", "emei"), Leader: "wudang"}, true},
		{"it is ill itself", cluster.Health{Members: append(well("shaolin", "wudang"), cluster.MemberHealth{Name: "shaolin", Problem: "timeout"}), Leader: "wudang"}, true},
		{"another is ill", cluster.Health{Members: append(well("shaolin", "wudang"), ill), Leader: "wudang"}, false},
		{"no leader", cluster.Health{Members: well("shaolin", "wudang", "emei")}, false},
		{"a database is damaged", cluster.Health{Members: well("shaolin", "wudang"), Leader: "wudang", Alarms: []string{"CORRUPT on wudang"}}, false},
		{"a database is full", cluster.Health{Members: well("shaolin", "wudang"), Leader: "wudang", Alarms: []string{"NOSPACE on wudang"}}, true},
		{"the only one", cluster.Health{Members: []cluster.MemberHealth{{Name: "shaolin", Problem: "timeout"}}}, true},
	} {
		if got := mayStopMember(c.health, "shaolin"); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

// The etcd health check passes if a quorum is healthy and all unhealthy members are explicitly
// excluded.
func TestHealthyWithout(t *testing.T) {
	health := func(leader string, ill ...string) cluster.Health {
		h := cluster.Health{Leader: leader}
		for _, name := range []string{"shaolin", "wudang", "emei"} {
			m := cluster.MemberHealth{Name: name}
			for _, other := range ill {
				if other == name {
					m.Problem = "connection refused"
				}
			}
			h.Members = append(h.Members, m)
		}
		return h
	}
	for _, c := range []struct {
		name    string
		health  cluster.Health
		without []string
		want    bool
	}{
		{"the one that is left out is ill", health("shaolin", "emei"), []string{"emei"}, true},
		{"it is well all the same", health("shaolin"), []string{"emei"}, true},
		{"another one is ill", health("shaolin", "wudang"), []string{"emei"}, false},
		{"no leader", health("", "emei"), []string{"emei"}, false},
		{"no quorum", health("shaolin", "wudang", "emei"), []string{"wudang", "emei"}, false},
	} {
		if got := healthyWithout(c.health, c.without); got != c.want {
			t.Errorf("%s: %t", c.name, got)
		}
	}
}
