package settings

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/rolling"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// clusterDisruptions finds the disruptive changes that don't belong to a single node.
func (c comparison) clusterDisruptions() []settingChange {
	if !c.inUse {
		return nil
	}
	changes := c.hostDisruptions()
	for _, h := range c.reachedHosts() {
		if h.Has(inventory.RoleMaster) {
			changes = slices.Concat(changes, c.apiServerDisruptions(h.Name), c.removedSANs(h), c.oidcDisruptions(h.Name))
		}
		if h.Has(inventory.RoleEtcd) {
			changes = append(changes, c.backupRetention(h.Name)...)
		}
		if lb := c.inventory.LoadBalancer; c.inventory.Balances(h.Name) {
			old := rolling.OldPort(c.View, h.Name)
			if !lb.Redirected && component.HasRedirect(c.Observed.Facts(h.Name)) {
				old = inventory.APIPort
			}
			if old != 0 {
				changes = append(changes, settingChange{setting: "load_balancer.port", host: model.Cluster, current: strconv.Itoa(old), wanted: strconv.Itoa(lb.Port)})
			}
		}
		// Don't report the removal of CoreDNS with -limit, because such a plan deletes no
		// Kubernetes objects.
		if _, deployed := c.Observed.Facts(h.Name).Host.State.Record(string(component.DNSDeployment)); deployed && c.inventory.DNS.Kind != component.DNSCoreDNS && !c.Plan.Limited {
			changes = append(changes, settingChange{setting: "dns.kind", host: model.Cluster, current: component.DNSCoreDNS, wanted: c.inventory.DNS.Kind})
		}
	}
	return changes
}

// hostDisruptions reports the hosts that get a new address or lose a role. It reads the previous
// addresses and roles from the state files of the control-plane nodes.
func (c comparison) hostDisruptions() []settingChange {
	var changes []settingChange
	for _, master := range c.inventory.With(inventory.RoleMaster) {
		facts, _ := c.Observed.Learnt(master.Name)
		for _, h := range c.reachedHosts() {
			record, _ := facts.Host.State.Record(string(resource.NewID(resource.KindHost, h.Name)))
			if record.Host == nil {
				continue
			}
			if record.Host.Address != h.Address.String() {
				changes = append(changes, settingChange{setting: "host.address", host: h.Name, current: record.Host.Address, wanted: h.Address.String()})
			}
			for _, role := range record.Host.Roles {
				implied := role == inventory.RoleWorker && h.IsNode() || role == inventory.RoleContainer && h.RunsContainers()
				if !h.Has(role) && !implied {
					changes = append(changes, settingChange{setting: "host.roles", host: h.Name, text: "host.roles loses " + strconv.Quote(role)})
				}
			}
		}
	}
	return changes
}

// apiServerDisruptions compares the current flags of an API server with the planned flags. It
// therefore detects a change whether the flag was set by an attribute, by `args` or by an edit on
// the host.
func (c comparison) apiServerDisruptions(host string) []settingChange {
	current, ok := c.currentFile(host, layout.ManifestPath(layout.APIServerPod))
	if !ok || commandFlag(current, "service-account-issuer") == "" { // skip a manifest that is unchanged or damaged
		return nil
	}
	wanted := c.plannedFile(host, layout.ManifestPath(layout.APIServerPod))
	var changes []settingChange
	add := func(setting, from, to string) {
		if from != to {
			changes = append(changes, settingChange{setting: setting, host: model.Cluster, current: from, wanted: to})
		}
	}
	add("api_server.args.etcd-prefix", cmp.Or(commandFlag(current, "etcd-prefix"), "/registry"), "/registry")
	issuers := func(manifest string) []string { return commandFlags(manifest, "service-account-issuer") }
	dropped := missingFrom(issuers(wanted), issuers(current))
	if len(dropped) > 0 {
		add("api_server.args.service-account-issuer", strings.Join(dropped, ","), strings.Join(issuers(wanted), ","))
	}
	audiences := func(manifest string) string { // by default, the issuers
		return cmp.Or(commandFlag(manifest, "api-audiences"), strings.Join(issuers(wanted), ","))
	}
	if len(missingFrom(strings.Split(audiences(wanted), ","), strings.Split(audiences(current), ","))) > 0 {
		add("api_server.args.api-audiences", audiences(current), audiences(wanted))
	}
	if commandFlag(current, "oidc-issuer-url") != "" {
		for _, flag := range []string{"oidc-issuer-url", "oidc-client-id", "oidc-username-claim", "oidc-username-prefix", "oidc-groups-claim", "oidc-groups-prefix"} {
			add("api_server.args."+flag, commandFlag(current, flag), commandFlag(wanted, flag))
		}
	}
	for _, limit := range [][2]string{{"audit.max_age", "audit-log-maxage"}, {"audit.max_backups", "audit-log-maxbackup"}} {
		from, fromErr := strconv.Atoi(commandFlag(current, limit[1]))
		to, toErr := strconv.Atoi(commandFlag(wanted, limit[1]))
		if fromErr == nil && toErr == nil && to != 0 && (to < from || from == 0) { // 0 is unlimited
			add(limit[0], strconv.Itoa(from), strconv.Itoa(to))
		}
	}
	// The tokens are secret, so only the digest of their file is known.
	tokens, _ := c.Observed.Facts(host).File(layout.TokenFile)
	if commandFlag(current, "token-auth-file") != "" && tokens.SHA256 != resource.SHA256([]byte(c.plannedFile(host, layout.TokenFile))) {
		changes = append(changes, settingChange{setting: "authentication.token_file", host: model.Cluster, text: "authentication.token_file changes"})
	}
	return changes
}

// missingFrom returns the elements of values that are not in list.
func missingFrom(list, values []string) []string {
	return slices.DeleteFunc(slices.Clone(values), func(value string) bool { return slices.Contains(list, value) })
}

// removedSANs reports the names and addresses that an API server's current certificate has and its
// new certificate lacks. The new certificate gets them from cert_sans, the endpoint, and the load
// balancer's hosts and virtual IP.
func (c comparison) removedSANs(h *inventory.Host) []settingChange {
	content, _ := c.currentFile(h.Name, layout.APIServerCertificate)
	certificate, err := resource.ParseCertificate([]byte(content))
	if err != nil {
		return nil
	}
	current := slices.Clone(certificate.DNSNames)
	for _, address := range certificate.IPAddresses {
		if !address.IsLoopback() { // ignore loopback addresses, because only the node's own load balancer used them
			current = append(current, address.String())
		}
	}
	wanted, addresses := c.inventory.APIServerSANs(*h)
	for _, address := range addresses {
		wanted = append(wanted, address.String())
	}
	removed := missingFrom(wanted, current)
	if len(removed) == 0 {
		return nil
	}
	return []settingChange{{setting: "cluster.cert_sans", host: model.Cluster,
		text: fmt.Sprintf("the API server certificate loses %s (see cluster.endpoint, cluster.cert_sans and load_balancer)", model.Enumerate(removed))}}
}

// oidcDisruptions reports the identity providers that are removed or changed in a host's
// AuthenticationConfiguration. That file is generated from the inventory's oidc blocks, or copied
// from config_file.
func (c comparison) oidcDisruptions(host string) []settingChange {
	content, differs := c.currentFile(host, layout.AuthenticationFile)
	var current, wanted apiserverv1.AuthenticationConfiguration
	if !differs || yaml.Unmarshal([]byte(content), &current) != nil || yaml.Unmarshal([]byte(c.plannedFile(host, layout.AuthenticationFile)), &wanted) != nil {
		return nil
	}
	var changes []settingChange
	add := func(attribute, from, to string) {
		if from != to {
			changes = append(changes, settingChange{setting: "authentication.oidc." + attribute, host: model.Cluster, current: from, wanted: to})
		}
	}
	mapping := func(kind string, from, to apiserverv1.PrefixedClaimOrExpression) {
		prefix := func(m apiserverv1.PrefixedClaimOrExpression) string { return *cmp.Or(m.Prefix, new(string)) }
		if claim := cmp.Or(from.Claim, from.Expression); claim != "" {
			add(kind+"_claim", claim, cmp.Or(to.Claim, to.Expression))
			add(kind+"_prefix", prefix(from), prefix(to))
		}
	}
	for _, from := range current.JWT {
		i := slices.IndexFunc(wanted.JWT, func(to apiserverv1.JWTAuthenticator) bool { return to.Issuer.URL == from.Issuer.URL })
		if i < 0 {
			changes = append(changes, settingChange{setting: "authentication.oidc.issuer_url", host: model.Cluster, text: "authentication.oidc.issuer_url is no longer " + strconv.Quote(from.Issuer.URL)})
			continue
		}
		to := wanted.JWT[i]
		if len(missingFrom(to.Issuer.Audiences, from.Issuer.Audiences)) > 0 {
			add("audiences", strings.Join(from.Issuer.Audiences, ","), strings.Join(to.Issuer.Audiences, ","))
		}
		mapping("username", from.ClaimMappings.Username, to.ClaimMappings.Username)
		mapping("groups", from.ClaimMappings.Groups, to.ClaimMappings.Groups)
	}
	return changes
}

// firstDeletedSnapshot matches `tail -n +N` in the backup script. The script lists the snapshots
// newest first, and deletes them from position N on. It therefore keeps N-1 snapshots.
var firstDeletedSnapshot = regexp.MustCompile(`tail -n \+(\d{1,9})`)

// backupRetention reports a change if the inventory keeps fewer snapshots than the backup script on
// an etcd host keeps now.
func (c comparison) backupRetention(host string) []settingChange {
	script, _ := c.currentFile(host, layout.BackupScript)
	match := firstDeletedSnapshot.FindStringSubmatch(script)
	if match == nil {
		return nil
	}
	current := component.Must(strconv.Atoi(match[1])) - 1
	if current <= c.inventory.Backup.Keep {
		return nil
	}
	return []settingChange{{setting: "backup.keep", host: model.Cluster, current: strconv.Itoa(current), wanted: strconv.Itoa(c.inventory.Backup.Keep)}}
}
