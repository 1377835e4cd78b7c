package check

import (
	"testing"

	"github.com/kinstall/kinstall/provision/cluster"
)

func TestMayStopMember(t *testing.T) {
	healthy := func(names ...string) (members []cluster.MemberHealth) {
		for _, name := range names {
			members = append(members, cluster.MemberHealth{Name: name})
		}
		return members
	}
	unhealthy := cluster.MemberHealth{Name: "emei", Problem: "connection refused"}
	for _, c := range []struct {
		name   string
		health cluster.Health
		want   bool
	}{
		{"all healthy", cluster.Health{Members: healthy("shaolin", "wudang", "emei"), Leader: "wudang"}, true},
		{"it is unhealthy itself", cluster.Health{Members: append(healthy("shaolin", "wudang"), cluster.MemberHealth{Name: "shaolin", Problem: "timeout"}), Leader: "wudang"}, true},
		{"another is unhealthy", cluster.Health{Members: append(healthy("shaolin", "wudang"), unhealthy), Leader: "wudang"}, false},
		{"no leader", cluster.Health{Members: healthy("shaolin", "wudang", "emei")}, false},
		{"a database is damaged", cluster.Health{Members: healthy("shaolin", "wudang"), Leader: "wudang", Alarms: []string{"CORRUPT on wudang"}}, false},
		{"a database is full", cluster.Health{Members: healthy("shaolin", "wudang"), Leader: "wudang", Alarms: []string{"NOSPACE on wudang"}}, true},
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
	health := func(leader string, unhealthy ...string) cluster.Health {
		h := cluster.Health{Leader: leader}
		for _, name := range []string{"shaolin", "wudang", "emei"} {
			m := cluster.MemberHealth{Name: name}
			for _, other := range unhealthy {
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
		{"the excluded member is unhealthy", health("shaolin", "emei"), []string{"emei"}, true},
		{"the excluded member is healthy", health("shaolin"), []string{"emei"}, true},
		{"another one is unhealthy", health("shaolin", "wudang"), []string{"emei"}, false},
		{"no leader", health("", "emei"), []string{"emei"}, false},
		{"no quorum", health("shaolin", "wudang", "emei"), []string{"wudang", "emei"}, false},
	} {
		if got := healthyWithout(c.health, c.without); got != c.want {
			t.Errorf("%s: %t", c.name, got)
		}
	}
}

func TestEtcdCheckFailsWithoutSpace(t *testing.T) {
	const quota = 100
	for _, c := range []struct {
		name           string
		host           string
		emei           cluster.Database
		alarm, wasFull bool
		fails, disarms bool
	}{
		{name: "a member fits", host: "emei", emei: cluster.Database{Size: 50, Quota: 60}},
		{name: "a member is over its quota before the first write", host: "emei", emei: cluster.Database{Size: 50, Quota: 40}, fails: true},
		{name: "a member that reports no quota is over the inventory's", host: "emei", emei: cluster.Database{Size: 150}, fails: true},
		{name: "a new alarm", host: "wudang", emei: cluster.Database{Size: 50, Quota: 40}, alarm: true, fails: true},
		{name: "a new alarm, after the rollback", host: "emei", emei: cluster.Database{Size: 50, Quota: 60}, alarm: true, fails: true, disarms: true},
		{name: "the quota is raised on the first member", host: "wudang", emei: cluster.Database{Size: 50, Quota: 40}, alarm: true, wasFull: true},
		{name: "the quota is raised on all members", emei: cluster.Database{Size: 50, Quota: 60}, alarm: true, wasFull: true, fails: true, disarms: true},
		{name: "the alarm would return", emei: cluster.Database{Size: 50, Quota: 40}, alarm: true, wasFull: true, fails: true},
		{name: "no limit", emei: cluster.Database{Size: 150, Quota: -1}},
	} {
		health := cluster.Health{
			Members: []cluster.MemberHealth{{Name: "wudang"}, {Name: "emei"}}, Leader: "wudang",
			Databases: map[string]cluster.Database{"wudang": {Size: 50, Quota: quota}, "emei": c.emei},
		}
		if c.alarm {
			health.Alarms = []string{"NOSPACE on emei"}
		}
		if disarms, err := judgeEtcd(health, c.host, quota, c.wasFull); (err != nil) != c.fails || disarms != c.disarms {
			t.Errorf("%s: disarms %t, error %v", c.name, disarms, err)
		}
	}
}
