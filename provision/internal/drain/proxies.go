package drain

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/endpoints"
	"github.com/kinstall/kinstall/provision/internal/step"
)

const proxyUnit = "kube-proxy.service"

// awaitProxies returns when all nodes will notice that the endpoints on a node stop. Shortly after a
// restart of the only API server, they may still be backing off, and the API does not show that.
func awaitProxies(ctx context.Context, s *step.Session, node string, report func(string)) error {
	servers := s.Fleet.Inventory.With(inventory.RoleMaster)
	if len(servers) != 1 || len(s.Fleet.Inventory.Nodes())+len(s.Delta.Leaving) == 1 && node != endpoints.AllNodes {
		return nil
	}
	s.Reconnecting.Lock()
	defer s.Reconnecting.Unlock()
	return await(ctx, s, s.Fleet.Scaled(step.GateTimeout), "cluster.timeout_factor", report, func(ctx context.Context, c *cluster.Client) error {
		server := resource.Process{Host: servers[0].Name, Pod: "kube-apiserver"}
		facts, err := ask(ctx, s, server)
		pod, _ := facts.Pod(server.Pod)
		if err != nil || pod.Age >= fact.Reconnection || !hasOlderClient(s, server.Host, pod.StartedTime) {
			return err
		}
		serves, protected, err := servicesAtStake(ctx, s, c, node)
		if err != nil || !serves {
			return err
		}
		if urls := s.Protection().Proxies; urls != nil {
			if err = restartProxies(ctx, s, urls, time.Now().Add(-pod.Age)); err == nil || protected {
				return err
			}
		}
		if protected {
			return fmt.Errorf("the nodes may not have reconnected to the restarted API server; %s left", (fact.Reconnection - pod.Age).Round(time.Second))
		}
		return nil
	})
}

func ask(ctx context.Context, s *step.Session, p resource.Process) (fact.Set, error) {
	m, err := s.Fleet.Connect(ctx, p.Host)
	if err != nil {
		return fact.Set{}, err
	}
	facts, _, err := m.Ask(ctx, []fact.Query{p.Query()})
	return facts, err
}

// hasOlderClient reports whether a node was already running when the API server started.
func hasOlderClient(s *step.Session, server string, started time.Time) bool {
	for host, o := range s.Delta.Observed.Hosts {
		unit, err := o.Facts.Unit(proxyUnit)
		if err != nil && host != server { // a replacement of kube-proxy starts with the kubelet
			unit, _ = o.Facts.Unit(plan.KubeletUnit)
		}
		if unit.Running() && started.After(unit.StartedTime) {
			return true
		}
	}
	return false
}

// servicesAtStake reports whether a node has a ready endpoint, and one of a Service that must stay up.
func servicesAtStake(ctx context.Context, s *step.Session, c *cluster.Client, node string) (serves, protected bool, err error) {
	listed, err := endpoints.List(ctx, c, "")
	for name, all := range listed {
		if here, elsewhere := endpoints.ReadyOn(all, node); here || elsewhere && node == endpoints.AllNodes {
			serves, protected = true, protected || !s.Protection().MayStop(endpoints.Subject(name))
		}
	}
	return serves, protected, err
}

// restartProxies restarts each kube-proxy that is older than the API server, and fails until all have
// read the endpoints. Their rules stay in the kernel meanwhile.
func restartProxies(ctx context.Context, s *step.Session, urls map[string]string, serverStart time.Time) error {
	var group panics.Group
	group.SetLimit(s.Fleet.Options.Parallelism)
	for host, url := range urls {
		if at, ok := s.Reconnected.Load(host); ok && at.(time.Time).After(serverStart) {
			continue // the host may be rebooting by now
		}
		group.Go(func() error {
			facts, err := ask(ctx, s, resource.Process{Host: host, Unit: proxyUnit})
			unit, _ := facts.Unit(proxyUnit)
			if _, stays := s.Fleet.Inventory.Host(host); !stays && err == nil && !unit.Running() { // this run may have removed it
				return nil
			}
			if err == nil && unit.Running() && unit.Age > time.Since(serverStart) {
				err = s.Fleet.Machines[host].Script(ctx, "restart kube-proxy", "systemctl try-restart -- "+proxyUnit+"\n")
			}
			if err != nil {
				return err
			}
			if !hasSynced(ctx, s, host, url) {
				return fmt.Errorf("the restarted kube-proxy on %s has not read the endpoints yet", host)
			}
			s.Reconnected.Store(host, time.Now())
			return nil
		})
	}
	return group.Wait()
}

// hasSynced reports whether a kube-proxy has written its rules since it started. Its health endpoint
// reports success before that.
func hasSynced(ctx context.Context, s *step.Session, host, url string) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false
	}
	client := http.Client{Timeout: s.Fleet.Scaled(10 * time.Second), Transport: &http.Transport{DialContext: s.Fleet.DialFrom(host), DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	metrics, _ := io.ReadAll(io.LimitReader(response.Body, 1<<22))
	synced := map[string]bool{}
	for _, m := range lastSync.FindAllSubmatch(metrics, -1) {
		synced[string(m[1])] = true
	}
	onlyV6 := s.Fleet.Inventory.Cluster.ServiceCIDR.Addr().Is6()
	return synced[""] || (synced["IPv4"] || onlyV6) && (synced["IPv6"] || !onlyV6 && !s.Fleet.Inventory.DualStack())
}

var lastSync = regexp.MustCompile(`(?m)^kubeproxy_sync_proxy_rules_last_timestamp_seconds(?:\{ip_family="(\w+)"\})? [1-9]`)
