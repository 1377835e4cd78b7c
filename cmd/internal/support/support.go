// Package support writes the support bundle: an archive for bug reports that has no secrets.
package support

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/plan/status"
)

// maxHosts limits the hosts whose logs are collected.
const maxHosts = 20

// Each script prints the last 200 lines, which is the limit of a query's answer.
const (
	unitLog = `journalctl --quiet --no-pager --output short-iso --lines 200 --unit "$1" | tail -n 200`
	podLog  = `ls -tr /var/log/pods/kube-system_"$1"-*/*/*.log | tail -n 2 | xargs -r cat | tail -n 200`
)

// Bundle holds the files of a support bundle, by name.
type Bundle map[string]string

// Collect returns the bundle of a cluster. It calls observe once, to read the logs.
func Collect(ctx context.Context, version string, d *plan.Delta, doc status.Document, observe func(context.Context, *plan.Plan) (plan.Observed, error)) (Bundle, error) {
	b := Bundle{"version.txt": version}
	for name, value := range map[string]any{
		"status.json": doc, "plan.json": render.NewDocument(d), "inventory.json": inventory.Fingerprints(d.Plan.Inventory, nil),
	} {
		content, err := json.MarshalIndent(value, "", "  ")
		if err != nil {
			return nil, err
		}
		b[name] = string(content) + "\n"
	}
	hosts := hostsOf(d, doc)
	if len(hosts) == 0 {
		return b, nil
	}
	queries := logQueries(d.Plan)
	observed, err := observe(ctx, d.Plan.Limit(hosts).Ask(queries...))
	if err != nil {
		return nil, err
	}
	hide := d.Redactor()
	for _, host := range hosts {
		if err := observed.Hosts[host].Err; err != nil {
			b["logs/"+host+"/error.txt"] = hide(err.Error()) + "\n"
		}
		for _, q := range queries {
			if lines, _ := observed.Facts(host).Condition(q.Name); len(lines) > 0 {
				b["logs/"+host+"/"+q.Name] = hide(strings.Join(lines, "\n")) + "\n"
			}
		}
	}
	return b, nil
}

// hostsOf returns the reachable hosts whose logs are the most useful: the control-plane nodes and
// etcd members, then the hosts with a finding, then the others.
func hostsOf(d *plan.Delta, doc status.Document) []string {
	var all, hosts []string
	for _, h := range slices.Concat(d.Plan.Inventory.With(inventory.RoleMaster), d.Plan.Inventory.With(inventory.RoleEtcd)) {
		all = append(all, h.Name)
	}
	for _, f := range doc.Findings {
		all = append(all, f.Hosts...)
	}
	for _, host := range append(all, d.Plan.Hosts()...) {
		if len(hosts) < maxHosts && d.Unreachable[host] == nil && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// logQueries returns one query for each of kinstall's services. The units of custom steps are left
// out, because kinstall does not know the secrets that they may log.
func logQueries(p *plan.Plan) []fact.Query {
	var queries []fact.Query
	add := func(name, script string) {
		if !slices.ContainsFunc(queries, func(q fact.Query) bool { return q.Args[0] == name }) {
			queries = append(queries, fact.Query{Kind: fact.KindCondition, Name: name + ".log", Script: script, Args: []string{name}})
		}
	}
	for _, s := range p.Steps {
		switch r := s.Resource.(type) {
		case resource.Unit:
			if s.User == nil {
				add(strings.Replace(r.Name, ".timer", ".service", 1), unitLog)
			}
		case resource.StaticPod:
			add(r.Name, podLog)
		}
	}
	return queries
}

// Write writes the bundle as a tar.gz archive.
func (b Bundle) Write(w io.Writer) error {
	compressed := gzip.NewWriter(w)
	archive := tar.NewWriter(compressed)
	for _, name := range slices.Sorted(maps.Keys(b)) {
		if err := archive.WriteHeader(&tar.Header{Name: "kinstall-support/" + name, Mode: 0o600, Size: int64(len(b[name]))}); err != nil {
			return err
		}
		if _, err := io.WriteString(archive, b[name]); err != nil {
			return err
		}
	}
	return errors.Join(archive.Close(), compressed.Close())
}
