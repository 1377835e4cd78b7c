package status

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/health"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// API describes the availability of the Kubernetes API.
type API struct {
	Endpoint string   `json:"endpoint"`
	Error    string   `json:"error,omitempty"` // why the endpoint does not respond
	Servers  []Server `json:"servers"`
	// Balancer is the kind of load balancer, absent if there is none. Balancers lists the load
	// balancer instances that accept connections from other hosts.
	Balancer  string   `json:"balancer,omitempty"`
	Balancers []Server `json:"balancers,omitempty"`
	// VirtualAddress is the virtual IP of the load balancers. Holders lists the hosts that have
	// this address. Normally there is exactly one.
	VirtualAddress string   `json:"virtual_address,omitempty"`
	Holders        []string `json:"holders,omitempty"`
}

// Server is an API server or a load balancer.
type Server struct {
	Host  string `json:"host"`
	Ready bool   `json:"ready"`
	Error string `json:"error,omitempty"`
	// Unknown is true if the server could not be checked. Error says why.
	Unknown bool `json:"unknown,omitempty"`
}

const apiServer = "kube-apiserver"

// Checks returns the health checks that the caller must run before it calls New. They probe each
// API server, each load balancer that other hosts connect to, and the cluster's endpoint.
func Checks(d *plan.Delta) []resource.Check {
	inv := d.Plan.Inventory
	if !inv.Kubernetes() {
		return nil
	}
	var checks []resource.Check
	for _, h := range inv.With(inventory.RoleMaster) {
		if installed(d, h.Name) {
			checks = append(checks, serverCheck(h.Name))
		}
	}
	if len(checks) == 0 {
		return nil
	}
	for _, h := range inv.Hosts {
		if inv.Balances(h.Name) && installed(d, h.Name) {
			checks = append(checks, balancerCheck(h.Name))
		}
	}
	return append(checks, endpointCheck)
}

var endpointCheck = resource.Check{Kind: resource.CheckEndpoint}

func serverCheck(host string) resource.Check {
	return resource.Check{Kind: resource.CheckAPIServer, Host: host}
}

func balancerCheck(host string) resource.Check {
	return resource.Check{Kind: resource.CheckEndpoint, Host: host}
}

func (j *judge) api() {
	checks := Checks(j.Delta)
	if !j.inventory.Kubernetes() {
		return
	}
	api := &API{Endpoint: j.inventory.Cluster.Endpoint.String(), Servers: []Server{}}
	j.doc.API = api
	if b := j.inventory.LoadBalancer; b != nil {
		api.Balancer = b.Kind
	}
	ready := 0
	for _, h := range j.inventory.Hosts {
		away := Server{Host: h.Name, Error: "its host can't be reached", Unknown: true}
		if j.Unreachable[h.Name] != nil && h.Has(inventory.RoleMaster) {
			api.Servers = append(api.Servers, away)
		}
		if j.Unreachable[h.Name] != nil && j.inventory.Balances(h.Name) {
			api.Balancers = append(api.Balancers, away)
		}
	}
	for _, check := range checks {
		err := j.failed[check]
		server := Server{Host: check.Host, Ready: err == nil, Unknown: isUnknown(err)}
		var notReady *fact.NotReadyError
		if errors.As(err, &notReady) && (notReady.Server == check.Host || check.Kind == resource.CheckEndpoint && check.Host != "") {
			server.Error = notReady.Err.Error()
		} else if err != nil {
			server.Error = err.Error()
		}
		switch {
		case check == endpointCheck:
			api.Error = server.Error
		case check.Kind == resource.CheckEndpoint:
			api.Balancers = append(api.Balancers, server)
			if server.Unknown && ready > 0 {
				j.find(Unknown, "balancer-unknown", check.Host, because("could not check its load balancer", server.Error), hintOf(err))
			} else if err != nil && ready > 0 {
				j.find(Error, "balancer-fails", check.Host, because("its load balancer can't reach the API", server.Error), hintOf(err))
			}
		default:
			if err == nil {
				ready++
			} else if t, crashes := j.serverTrouble(check.Host); crashes {
				server.Unknown = false
				j.find(Error, "api-server-not-ready", check.Host, because("its API server is not ready", t.text), t.hint)
			} else if server.Unknown {
				j.find(Unknown, "api-server-unknown", check.Host, because("could not check its API server", server.Error), j.serverHint(check.Host, err))
			} else {
				j.find(Error, "api-server-not-ready", check.Host, because("its API server is not ready", server.Error), j.serverHint(check.Host, err))
			}
			api.Servers = append(api.Servers, server)
		}
	}
	switch {
	case ready == 0 && slices.ContainsFunc(api.Servers, func(s Server) bool { return s.Unknown }):
		if !slices.ContainsFunc(checks, func(c resource.Check) bool { return isUnknown(j.failed[c]) }) {
			// Report this only if the loop above has not already reported a check that could not
			// run.
			j.find(Unknown, "api-unknown", "", "could not check the API: no running API server is on a host that can be reached", "")
		}
	case ready == 0:
		j.find(Critical, "api-down", "", "no API server is ready", "")
	case isUnknown(j.failed[endpointCheck]):
		j.find(Unknown, "endpoint-unknown", "", because("could not check the endpoint "+api.Endpoint, api.Error), hintOf(j.failed[endpointCheck]))
	case api.Error != "":
		j.endpointDown(api)
	}
	j.virtualAddress(api)
}

// serverTrouble returns the failure of an API server's etcd proxy, or else of its own process.
func (j *judge) serverTrouble(host string) (trouble, bool) {
	if hung, _ := j.Observed.Facts(host).Condition(health.HungDaemonsQuery); slices.Contains(hung, layout.EtcdProxyUnit) {
		return trouble{"its etcd proxy hangs", "run `systemctl restart " + layout.EtcdProxyUnit + "` on the host"}, true
	}
	if t, failed := j.blame(host, layout.EtcdProxyUnit); failed {
		return t, true
	}
	return j.blame(host, apiServer)
}

// etcdProxies reports the etcd proxies that would not fail over.
func (j *judge) etcdProxies() {
	// A fault of etcd also fails the checks of a proxy, so blame the proxy only if etcd is healthy.
	e := j.doc.Etcd
	etcdWorks := e != nil && e.Leader != "" && len(e.Alarms) == 0 && j.Observed.SlowLeader() == "" &&
		!slices.ContainsFunc(e.Members, func(m Member) bool { return !m.Healthy })
	for _, host := range j.Plan.Hosts() {
		unready, _ := j.Observed.Facts(host).Condition(health.UnreadyProxyQuery.Name)
		proxy, _ := j.Observed.Facts(host).Unit(layout.EtcdProxyUnit)
		if len(unready) > 0 && proxy.Age >= fact.Settling && etcdWorks {
			j.find(Warning, "etcd-proxy-unready", host, "its etcd proxy finds no ready member, although etcd is healthy",
				"`journalctl -u "+layout.EtcdProxyUnit+"` on the host shows why. Fix that before you restart the proxy, because the API server may fail to reconnect")
		}
		if old, _ := j.Observed.Facts(host).Condition(health.OldProxiesQuery.Name); len(old) > 0 {
			j.find(Warning, "etcd-proxy-reloaded", host, "its etcd proxy was reloaded, so its API server would keep using a failed member",
				"unless an apply is unfinished, run `systemctl restart "+layout.EtcdProxyUnit+"` on the host. That fails the writes in progress")
		}
	}
}

// serverHint returns the advice for an API server that has failed its check.
func (j *judge) serverHint(host string, err error) string {
	proxy, _ := j.Observed.Facts(host).Unit(layout.EtcdProxyUnit)
	if e := j.doc.Etcd; e != nil && e.Leader != "" && strings.Contains(err.Error(), "waiting for etcd") && proxy.Running() {
		return "etcd has a leader. `journalctl -u " + layout.EtcdProxyUnit + "` on the host shows which members it reaches"
	}
	if v := j.Observed.Vitals[host]; v.APIErr == nil || v.EtcdFails() || errors.As(err, new(*fact.NotReadyError)) {
		return hintOf(err)
	}
	return "check the host's load, and the log in /var/log/pods/kube-system_kube-apiserver-*. If the process hangs, run `pkill -KILL kube-apiserver` on the host: the kubelet restarts it"
}

// virtualAddress finds the hosts that have the virtual IP. It reports a missing virtual IP only if
// all load balancer hosts are reachable, because an unreachable host may have the address.
func (j *judge) virtualAddress(api *API) {
	vip := j.inventory.VirtualAddress()
	if !vip.IsValid() {
		return
	}
	api.VirtualAddress = vip.String()
	known, shared := true, false
	for _, host := range j.inventory.LoadBalancer.Hosts {
		facts := j.Observed.Facts(host).Host
		known = known && j.Unreachable[host] == nil
		shared = shared || facts.State.Resources[string(resource.Unit{Name: plan.KeepalivedUnit}.ID())] != nil
		if slices.Contains(facts.Addresses, api.VirtualAddress) {
			api.Holders = append(api.Holders, host)
		}
	}
	switch n := len(api.Holders); {
	case n > 1:
		j.find(Error, "vip-on-several-hosts", "", fmt.Sprintf("multiple hosts (%s) have the virtual IP %s", strings.Join(api.Holders, ", "), vip), "they don't receive each other's VRRP packets: allow VRRP (IP protocol 112) between them")
	case n == 0 && known && shared:
		j.find(Critical, "vip-on-no-host", "", fmt.Sprintf("no host has the virtual IP %s", vip), "check journalctl -u keepalived on "+strings.Join(j.inventory.LoadBalancer.Hosts, " and "))
	}
}
