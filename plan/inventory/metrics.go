package inventory

// Metrics is the `metrics` block.
type Metrics struct {
	// Expose makes the metrics of etcd, the controller manager, the scheduler and kube-proxy
	// reachable from other hosts and from pods. By default they are served on loopback only.
	Expose bool
}

func metricsBlock() *block {
	return &block{
		name: "metrics",
		doc:  "Prometheus metrics of etcd, the controller manager, the scheduler and kube-proxy. By default, these components serve their metrics on loopback only. See [Control-plane metrics](../guides/addon-recipes.md#control-plane-metrics).",
		example: `metrics {
  expose = true
}`,
		attrs: []attr{
			{name: "expose", kind: boolean(), fallback: `false`,
				doc: "`true` makes the metrics reachable from pods and other hosts. " +
					"The controller manager (port 10257) and the scheduler (10259) listen on all addresses, with TLS, and require a token with permission to read `/metrics`. " +
					"etcd (2381) and kube-proxy (10249) listen on the host's address, without TLS or authentication; neither port gives access to stored data. " +
					"A `bind-address` in `args` and a `metricsBindAddress` in `kube_proxy.settings` take precedence. " +
					"With `true`, the cluster no longer meets CIS rules 1.3.7, 1.4.2 and 4.3.1.",
				example: `true`},
		},
	}
}
