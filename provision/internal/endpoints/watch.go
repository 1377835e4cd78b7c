package endpoints

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/cluster"
)

// Report is what happened to the Services during a run.
type Report struct {
	Outages []Outage // sorted by Service
	// Unobserved is the time in which the API did not answer.
	Unobserved time.Duration
}

// Outage sums up the times in which a Service had no ready endpoint.
type Outage struct {
	Service   string // NAMESPACE/NAME
	Down      time.Duration
	Announced bool
	Ongoing   bool // the Service was still down at the end
}

// Watcher measures the outages of all Services. A Service has no outage if it was broken before
// the run, or if its owner has stopped its pods. The methods of a nil Watcher do nothing.
type Watcher struct {
	client      *cluster.Client
	limits      plan.Protection
	log         func(string)
	stop        func()
	ports       map[string][]string // the partial ports that each Service had at first
	generations map[types.UID]int64 // those that the StatefulSets and DaemonSets had at first

	origins    sync.Map    // the origin of each podName
	named      sync.Map    // the workloads that Excuse has named
	restarting atomic.Bool // the run restarts all workloads

	mu         sync.Mutex
	services   map[string]*service
	unobserved time.Duration
}

type service struct {
	slices map[string][]Endpoint
	up     bool
	last   []podName     // its ready pods, when it last had any
	since  time.Time     // when the current outage began; zero if there is none
	down   time.Duration // the sum of the outages that have ended
	// guards holds the nodes in maintenance that had an endpoint, and whether an outage has begun since.
	guards map[string]bool
}

func (s *service) endpoints() []Endpoint {
	return slices.Concat(slices.Collect(maps.Values(s.slices))...)
}

func (s *service) endOutage() { s.down, s.since = s.down+time.Since(s.since), time.Time{} }

// AsAnnounced ends the messages about an outage that the plan has announced.
const AsAnnounced = ", as announced"

// Watch reads the Services, and follows them until Stop is called. It logs each outage at once.
func Watch(ctx context.Context, c *cluster.Client, limits plan.Protection, log func(string), onPanic panics.Handler) (*Watcher, error) {
	w := &Watcher{client: c, limits: limits, log: log, ports: map[string][]string{}, services: map[string]*service{}}
	if err := w.readOrigins(ctx); err != nil {
		return nil, err
	}
	version, err := w.list(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	ended := make(chan struct{})
	w.stop = func() { cancel(); <-ended }
	// An informer would do this too, but it backs off for up to a minute after an API server's restart.
	onPanic.Go(func() {
		defer close(ended)
		for ctx.Err() == nil {
			if version = w.follow(ctx, version); version == "" {
				version = w.reconnect(ctx)
			}
		}
	})
	return w, nil
}

// watchSeconds is shorter than the client's timeout for a request.
const watchSeconds = 20

// follow applies the changes after a resource version, and returns the last version. It returns "" if
// the slices must be listed again.
func (w *Watcher) follow(ctx context.Context, version string) string {
	began := time.Now()
	changes, err := w.client.Resource(sliceResource).Watch(ctx, metav1.ListOptions{
		LabelSelector: discoveryv1.LabelServiceName, ResourceVersion: version, AllowWatchBookmarks: true, TimeoutSeconds: new(int64(watchSeconds)),
	})
	if err != nil {
		return ""
	}
	defer changes.Stop()
	for event := range changes.ResultChan() {
		object, ok := event.Object.(*unstructured.Unstructured)
		if !ok || event.Type == watch.Error {
			return ""
		}
		if version = object.GetResourceVersion(); event.Type == watch.Bookmark {
			continue
		}
		changed, all := parse(object), map[string][]Endpoint{}
		if s := w.services[changed.service]; s != nil { // needs no lock, because only this goroutine writes these maps
			maps.Copy(all, s.slices)
		}
		if all[changed.name] = changed.endpoints; event.Type == watch.Deleted {
			delete(all, changed.name)
		}
		w.update(ctx, changed.service, all)
	}
	if time.Since(began) < time.Second { // client-go returns an empty watch for a broken connection
		return ""
	}
	return version
}

// reconnect lists the slices until that succeeds.
func (w *Watcher) reconnect(ctx context.Context) (version string) {
	for began := time.Now(); version == "" && ctx.Err() == nil; began = time.Now() {
		select {
		case <-time.After(250 * time.Millisecond):
		case <-ctx.Done():
		}
		version, _ = w.list(ctx) // the report has the time without an answer
		w.unobserved += time.Since(began)
	}
	return version
}

func (w *Watcher) list(ctx context.Context) (version string, err error) {
	found := map[string]map[string][]Endpoint{}
	for name := range w.ports {
		found[name] = nil
	}
	if version, err = eachSlice(ctx, w.client, "", func(s slice) {
		if found[s.service] == nil {
			found[s.service] = map[string][]Endpoint{}
		}
		found[s.service][s.name] = s.endpoints
	}); err != nil {
		return "", err
	}
	for _, name := range slices.Sorted(maps.Keys(found)) {
		w.update(ctx, name, found[name])
	}
	return version, nil
}

// update replaces the slices of a Service, and of its partial ports.
func (w *Watcher) update(ctx context.Context, name string, all map[string][]Endpoint) {
	endpoints := slices.Concat(slices.Collect(maps.Values(all))...)
	if _, known := w.ports[name]; !known {
		w.ports[name] = partialPorts(endpoints)
	}
	w.learn(ctx, name, endpoints)
	w.measure(ctx, name, all)
	for _, port := range w.ports[name] {
		var some map[string][]Endpoint
		if found := withPort(endpoints, port); len(found) > 0 {
			some = map[string][]Endpoint{port: found}
		}
		w.measure(ctx, name+":"+port, some)
	}
}

// measure notes the start or the end of an outage. It forgets a Service or port that was deleted.
func (w *Watcher) measure(ctx context.Context, name string, all map[string][]Endpoint) {
	deleted := len(all) == 0 && IsDeleted(ctx, w.client, name)
	ready, before := readyPods(name, slices.Concat(slices.Collect(maps.Values(all))...)), w.services[name]
	up := len(ready) > 0
	begins := before != nil && before.up && !up && !w.limits.WasFailing(Subject(name)) && !w.excused(ctx, before.last)
	w.mu.Lock()
	defer w.mu.Unlock()
	if deleted {
		delete(w.services, name)
		return
	}
	if w.services[name] == nil {
		w.services[name] = &service{guards: map[string]bool{}}
	}
	s := w.services[name]
	if s.slices, s.up = all, up; up {
		s.last = ready
	}
	suffix := ""
	if w.limits.MayStop(Subject(name)) {
		suffix = AsAnnounced
	}
	log := w.log
	if s.down > 0 && len(s.guards) == 0 { // it flaps by itself; the report still has all its outages
		log = func(string) {}
	}
	switch {
	case begins:
		s.since = time.Now()
		for node := range s.guards {
			s.guards[node] = true
		}
		log("! " + Subject(name) + " has no ready endpoint" + cmp.Or(suffix, "; the plan did not announce this"))
	case up && !s.since.IsZero():
		log(fmt.Sprintf("! %s is back after %.1f s%s", Subject(name), time.Since(s.since).Seconds(), suffix))
		s.endOutage()
	}
}

// AllNodes selects every Service in Guard and Failed.
const AllNodes = ""

// Guard notes the Services that have a ready endpoint on a node, whose maintenance begins.
func (w *Watcher) Guard(node string) {
	if w != nil && node == AllNodes {
		w.restarting.Store(true)
	}
	w.each(func(_ string, s *service) {
		if on, _ := ReadyOn(s.endpoints(), node); (on || node == AllNodes) && !s.guards[node] {
			s.guards[node] = false
		}
	})
}

// Failed returns the subjects of the nodes' Services that have had an outage since Guard: those that
// the plan did not announce, and those that are still down.
func (w *Watcher) Failed(nodes ...string) (unannounced, down []string) {
	w.each(func(name string, s *service) {
		if !slices.ContainsFunc(nodes, func(node string) bool { return s.guards[node] }) {
			return
		}
		if !w.limits.MayStop(Subject(name)) {
			unannounced = append(unannounced, Subject(name))
		}
		if !s.since.IsZero() {
			down = append(down, Subject(name))
		}
	})
	return unannounced, down
}

// Stop ends the watch. It returns nil for a nil Watcher.
func (w *Watcher) Stop() *Report {
	if w == nil {
		return nil
	}
	w.stop()
	r := &Report{Unobserved: w.unobserved}
	w.each(func(name string, s *service) {
		o := Outage{Service: name, Down: s.down, Announced: w.limits.MayStop(Subject(name)), Ongoing: !s.since.IsZero()}
		if o.Ongoing {
			o.Down += time.Since(s.since)
		}
		if o.Down > 0 {
			r.Outages = append(r.Outages, o)
		}
	})
	return r
}

func (w *Watcher) each(visit func(string, *service)) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(w.services)) {
		visit(name, w.services[name])
	}
}
