package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/panics"
)

// maxLag is the largest lag, in raft entries or revisions, at which a member counts as caught up.
const maxLag = 1000

// Member is an etcd member from the plan.
type Member struct {
	Name      string // the value of etcd's --name flag
	ClientURL string // "https://10.27.53.32:2379"
	Dial      DialFunc
	// Moves is true if the member is being added to or removed from the cluster. Such a member may
	// be a voter, a learner, or absent from the member list. The health check ignores the member
	// while it is absent, or while it is a learner that has not started.
	Moves bool
	// TimeoutFactor applies to every request to the member.
	TimeoutFactor TimeoutFactor
	// Serializable makes the member return its member list without waiting for the leader.
	Serializable bool
}

// MemberHealth is the health of one member.
type MemberHealth struct {
	Name string
	// Problem is empty if the member is healthy.
	Problem string
}

// Database is the size of a member's database and its quota, in bytes. etcd reports the quota since
// version 3.6. A negative quota means no limit.
type Database struct{ Size, Quota int64 }

// Health is the health of all etcd members. kinstall stops a member only if the whole cluster is
// healthy, so that two members are never down at once.
type Health struct {
	Members []MemberHealth // in the order in which they were passed to EtcdHealth
	Leader  string         // name of the leader; "" if the members don't agree on one
	Alarms  []string       // "NOSPACE on wudang"; sorted
	// Databases has an entry for each member that answered, by name.
	Databases map[string]Database
}

// Healthy reports whether all members are healthy, agree on a leader and have no alarm.
func (h Health) Healthy() bool {
	return h.count() == len(h.Members) && len(h.Members) > 0 && h.Leader != "" && len(h.Alarms) == 0
}

// Damaged reports whether there is an alarm other than NOSPACE. NOSPACE does not count, because a
// larger quota fixes it.
func (h Health) Damaged() bool {
	return slices.ContainsFunc(h.Alarms, func(alarm string) bool { return !isNoSpaceAlarm(alarm) })
}

func isNoSpaceAlarm(alarm string) bool {
	return strings.HasPrefix(alarm, pb.AlarmType_NOSPACE.String())
}

// Full reports whether etcd rejects writes because of a NOSPACE alarm.
func (h Health) Full() bool { return slices.ContainsFunc(h.Alarms, isNoSpaceAlarm) }

// OnlyFull reports whether a NOSPACE alarm is the only problem.
func (h Health) OnlyFull() bool {
	full := len(h.Alarms) > 0 && !h.Damaged()
	h.Alarms = nil
	return full && h.Healthy()
}

// DisarmFull disarms all NOSPACE alarms. If the database is still over its quota, the next write
// raises the alarm again.
func DisarmFull(ctx context.Context, m Member, tlsConfig *tls.Config) error {
	ctx, cancel := context.WithTimeout(ctx, m.TimeoutFactor.Times(tryTimeout))
	defer cancel()
	conn, err := connect(m, tlsConfig)
	if err != nil {
		return err
	}
	defer conn.Close()
	maintenance := pb.NewMaintenanceClient(conn)
	found, err := maintenance.Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_GET, Alarm: pb.AlarmType_NOSPACE})
	if err != nil {
		return fmt.Errorf("alarms of etcd: %s", grpcMessage(err))
	}
	for _, a := range found.Alarms {
		if _, err := maintenance.Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, Alarm: a.Alarm, MemberID: a.MemberID}); err != nil {
			return fmt.Errorf("disarm etcd's alarm: %s", grpcMessage(err))
		}
	}
	return nil
}

func (h Health) count() int {
	n := 0
	for _, m := range h.Members {
		if m.Problem == "" {
			n++
		}
	}
	return n
}

// String returns a summary such as "2 of 3 members healthy, leader shaolin".
func (h Health) String() string {
	s := fmt.Sprintf("%d of %d members healthy", h.count(), len(h.Members))
	if h.Leader != "" {
		s += ", leader " + h.Leader
	} else {
		s += ", no leader"
	}
	if len(h.Alarms) > 0 {
		s += ", alarm " + strings.Join(h.Alarms, ", ")
	}
	return s
}

// Problems lists all problems, such as "wudang: connection refused".
func (h Health) Problems() []string {
	var problems []string
	for _, m := range h.Members {
		if m.Problem != "" {
			problems = append(problems, m.Name+": "+m.Problem)
		}
	}
	for _, a := range h.Alarms {
		problems = append(problems, "alarm "+a)
	}
	return problems
}

// memberResponse holds the status and the member list that one etcd member returned, or the error.
type memberResponse struct {
	name     string
	err      error
	timedOut bool
	status   *pb.StatusResponse
	// The field members is the member list, which may be outdated if there is no leader. Learners
	// return no list.
	members []fact.EtcdMember
}

// queryMembers queries all members concurrently over separate connections, because any of them may
// hang.
func queryMembers(ctx context.Context, members []Member, tlsConfig *tls.Config) []memberResponse {
	views := make([]memberResponse, len(members))
	panics.Each(len(members), func(i int) {
		views[i] = queryMember(ctx, members[i], tlsConfig)
		views[i].name = members[i].Name
	})
	return views
}

// EtcdHealth queries every member for its status and its member list. The list is linearizable if
// the member has a leader. An unreachable member is reported in the result; the error is set only
// if the check could not run. tlsConfig may be nil for http URLs.
func EtcdHealth(ctx context.Context, members []Member, tlsConfig *tls.Config) (Health, error) {
	if len(members) == 0 {
		return Health{}, errors.New("etcd health: no members")
	}
	views := queryMembers(ctx, members, tlsConfig)
	if ctx.Err() != nil {
		return Health{}, fmt.Errorf("etcd health: %w", context.Cause(ctx))
	}
	return evaluateHealth(members, views), nil
}

// connect returns a gRPC connection to an etcd member. The connection is opened on first use.
// etcd's client library is not used, because it retries until the deadline and then hides the cause
// of the failure.
func connect(m Member, tlsConfig *tls.Config) (*grpc.ClientConn, error) {
	address, err := url.Parse(m.ClientURL)
	if err != nil {
		return nil, err
	}
	secure := insecure.NewCredentials()
	if address.Scheme == "https" {
		config := cloneTLS(tlsConfig)
		if config.ServerName == "" {
			config.ServerName = address.Hostname()
		}
		secure = credentials.NewTLS(config)
	}
	return grpc.NewClient("passthrough:///"+address.Host,
		grpc.WithTransportCredentials(secure),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return m.Dial(ctx, "tcp", addr) }))
}

// queryMember queries one member once. Callers that wait must retry.
func queryMember(ctx context.Context, m Member, tlsConfig *tls.Config) memberResponse {
	ctx, cancel := context.WithTimeout(ctx, m.TimeoutFactor.Times(tryTimeout))
	defer cancel()
	conn, err := connect(m, tlsConfig)
	if err != nil {
		return memberResponse{err: err}
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline() // the member has it too, and may report its expiry first
	fail := func(what string, err error) memberResponse {
		if status.Code(err) == codes.Unavailable {
			return memberResponse{err: errors.New(grpcMessage(err)), timedOut: time.Until(deadline) < interval}
		}
		return memberResponse{err: fmt.Errorf("%s: %s", what, grpcMessage(err)), timedOut: time.Until(deadline) < interval}
	}
	var v memberResponse
	if v.status, err = pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{}); err != nil {
		return fail("status", err)
	}
	if v.status.IsLearner {
		return v
	}
	list, err := pb.NewClusterClient(conn).MemberList(ctx, &pb.MemberListRequest{Linearizable: v.status.Leader != 0 && !m.Serializable})
	if err != nil {
		return fail("list of members", err)
	}
	for _, e := range list.Members {
		v.members = append(v.members, fact.EtcdMember{ID: e.ID, Name: e.Name, PeerURLs: e.PeerURLs, ClientURLs: e.ClientURLs, Learner: e.IsLearner})
	}
	return v
}

// alarmText matches an alarm in the error list of a member's status. Reading alarms from the status
// saves a separate request.
var alarmText = regexp.MustCompile(`memberID:(\d+)\s+alarm:(\w+)`)

// The method alarms returns the sorted alarms in a member's status, such as "NOSPACE on wudang".
func (v memberResponse) alarms(names map[uint64]string) []string {
	var alarms []string
	for _, text := range v.status.Errors {
		// The list also has errors that are not alarms, such as "etcdserver: no leader".
		if match := alarmText.FindStringSubmatch(text); match != nil {
			id, _ := strconv.ParseUint(match[1], 10, 64)
			alarms = append(alarms, match[2]+" on "+nameOf(names, id))
		}
	}
	slices.Sort(alarms)
	return alarms
}

// grpcMessage returns the message of a gRPC error without its transport prefixes.
func grpcMessage(err error) string {
	message := status.Convert(err).Message()
	if inner, ok := strings.CutPrefix(message, `connection error: desc = "`); ok {
		message = strings.TrimSuffix(inner, `"`)
	}
	message = strings.TrimPrefix(message, "transport: ")
	return strings.TrimPrefix(message, "Error while dialing: ")
}

// evaluateHealth determines the health of each member by comparing its response with the responses
// of the other members.
func evaluateHealth(members []Member, views []memberResponse) Health {
	names := map[uint64]string{} // by member ID
	var index uint64
	var revision int64
	followers := map[uint64]int{}
	for i, v := range views {
		for _, m := range v.members {
			if names[m.ID] == "" {
				names[m.ID] = m.Name
			}
		}
		if v.status != nil {
			names[v.status.Header.MemberId] = members[i].Name
			index = max(index, v.status.RaftIndex)
			revision = max(revision, v.status.Header.Revision)
			if v.status.Leader != 0 {
				followers[v.status.Leader]++
			}
		}
	}
	leader := uint64(0) // the leader with the most followers
	for id, n := range followers {
		if n > followers[leader] || n == followers[leader] && id > leader {
			leader = id
		}
	}
	health := Health{Databases: map[string]Database{}}
	if len(followers) == 1 {
		health.Leader = nameOf(names, leader)
	}
	list := memberListOf(views, leader)
	for i, v := range views {
		if members[i].Moves && list != nil && !isVoterOrStarted(list, members[i], v) {
			continue
		}
		health.Members = append(health.Members, MemberHealth{members[i].Name, memberProblem(v, members, leader, names, index, revision)})
		if v.status != nil {
			health.Alarms = append(health.Alarms, v.alarms(names)...)
			health.Databases[members[i].Name] = Database{v.status.DbSize, v.status.DbSizeQuota}
		}
	}
	slices.Sort(health.Alarms)
	health.Alarms = slices.Compact(health.Alarms)
	return health
}

// memberListOf returns the leader's member list, or else a follower's. It returns nil if there is
// neither.
func memberListOf(views []memberResponse, leader uint64) (list []fact.EtcdMember) {
	for _, v := range views {
		if leader != 0 && v.members != nil && v.status.Leader == leader && (list == nil || v.status.Header.MemberId == leader) {
			list = v.members
		}
	}
	return list
}

// isVoterOrStarted reports whether the health check must include a member that is joining or
// leaving. That is the case if the member is in etcd's member list, and either is a voter or
// already responds.
func isVoterOrStarted(list []fact.EtcdMember, m Member, v memberResponse) bool {
	return slices.ContainsFunc(list, func(e fact.EtcdMember) bool {
		if v.status != nil {
			return e.ID == v.status.Header.MemberId
		}
		return e.Name == m.Name && !e.Learner
	})
}

// memberProblem describes one member's problem. It returns "" for a healthy member.
func memberProblem(v memberResponse, members []Member, leader uint64, names map[uint64]string, index uint64, revision int64) string {
	switch {
	case v.err != nil:
		return v.err.Error()
	case v.status.Leader == 0:
		return "has no leader"
	case v.status.Leader != leader:
		return "follows " + nameOf(names, v.status.Leader) + ", not " + nameOf(names, leader)
	case v.status.IsLearner && !isJoiningOrLeaving(members, names[v.status.Header.MemberId]):
		return "is still a learner"
	case index-v.status.RaftIndex > maxLag:
		return fmt.Sprintf("is %d raft entries behind", index-v.status.RaftIndex)
	case revision-v.status.Header.Revision > maxLag:
		return fmt.Sprintf("is %d revisions behind", revision-v.status.Header.Revision)
	}
	if v.status.IsLearner {
		return "" // a learner returns no member list
	}
	want := map[string]bool{}
	for _, m := range members {
		want[m.Name] = true
	}
	for _, m := range v.members {
		switch {
		case m.Name == "" && slices.ContainsFunc(members, func(m Member) bool { return m.Moves }):
		case m.Name == "":
			return fmt.Sprintf("lists a member that never started (%s)", strings.Join(m.PeerURLs, ", "))
		case !want[m.Name]:
			return "lists a member that is not in the plan: " + m.Name
		}
		delete(want, m.Name)
	}
	var unknown []string
	for name := range want {
		if !isJoiningOrLeaving(members, name) {
			unknown = append(unknown, name)
		}
	}
	if sort.Strings(unknown); len(unknown) > 0 {
		return "does not list " + strings.Join(unknown, ", ")
	}
	return ""
}

// isJoiningOrLeaving reports whether a member is being added or removed.
func isJoiningOrLeaving(members []Member, name string) bool {
	return slices.ContainsFunc(members, func(m Member) bool { return m.Name == name && m.Moves })
}

func nameOf(names map[uint64]string, id uint64) string {
	if name := names[id]; name != "" {
		return name
	}
	return fmt.Sprintf("%x", id)
}
