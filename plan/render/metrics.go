package render

import (
	"io"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"github.com/kinstall/kinstall/plan/status"
)

// Metrics writes the status in Prometheus' text format. It omits the values that are unknown.
// Alert rules depend on the names and labels, so they must not change.
func Metrics(w io.Writer, doc status.Document) error {
	registry := prometheus.NewRegistry()
	gauge := func(name, help string, labels ...string) func(value float64, labelValues ...string) {
		g := prometheus.NewGaugeVec(prometheus.GaugeOpts{Namespace: "kinstall", Name: name, Help: help, ConstLabels: prometheus.Labels{"cluster": doc.Cluster}}, labels)
		registry.MustRegister(g)
		return func(value float64, labelValues ...string) { g.WithLabelValues(labelValues...).Add(value) }
	}
	seconds := func(t time.Time) float64 { return float64(t.Unix()) }
	number := map[bool]float64{true: 1}

	gauge("healthy", "1 if the status has no finding.")(number[doc.Well])
	if len(doc.Unread) == 0 {
		gauge("planned_changes", "The number of changes that an apply would make.")(float64(doc.Changes))
	}
	if !doc.Time.IsZero() {
		gauge("status_timestamp_seconds", "When the hosts were queried.")(seconds(doc.Time))
	}
	findings := gauge("findings", "The number of findings. The host is empty for a finding of the whole cluster.", "severity", "code", "host")
	for _, f := range doc.Findings {
		if len(f.Hosts) == 0 {
			findings(1, string(f.Severity), f.Code, "")
		}
		for _, host := range f.Hosts {
			findings(1, string(f.Severity), f.Code, host)
		}
	}
	reachable, reboot := gauge("host_reachable", "1 if the host answers over SSH.", "host"), gauge("host_reboot_required", "1 if the host needs a reboot.", "host")
	for _, h := range doc.Hosts {
		if reachable(number[h.Error == ""], h.Name); h.Error == "" {
			reboot(number[h.RebootRequired != ""], h.Name)
		}
	}
	expiry := gauge("certificate_expiry_timestamp_seconds", "When the next certificate expires, for each way of renewal.", "renewed_by", "name", "host")
	for _, e := range doc.Ends {
		expiry(seconds(e.Time), e.RenewedBy, strings.Replace(e.Name, status.CAPrefix, "CA ", 1), e.Host)
	}
	if e := doc.Etcd; e != nil {
		healthy := gauge("etcd_member_healthy", "1 if the member answers and has a leader.", "host")
		for _, m := range e.Members {
			healthy(number[m.Healthy], m.Name)
		}
		if len(e.Members) > 0 {
			gauge("etcd_database_size_bytes", "The size of the largest database file.")(float64(e.Size))
			gauge("etcd_database_in_use_bytes", "The part of the database that a defragmentation would keep.")(float64(e.InUse))
			gauge("etcd_database_quota_bytes", "The size at which etcd rejects writes.")(float64(e.Quota))
		}
		if newest := e.Backups.Newest; newest != nil {
			gauge("etcd_snapshot_timestamp_seconds", "When the newest snapshot was taken.")(seconds(newest.Time))
		}
	}

	families, err := registry.Gather()
	if err != nil {
		return err
	}
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(w, family); err != nil {
			return err
		}
	}
	return nil
}
