package hostapply

import (
	_ "embed"
)

// ClusterChains matches the name prefixes of the iptables chains that kube-proxy, the kubelet,
// kube-router, flannel and the CNI plugins create.
const ClusterChains = "KUBE|CNI|FLANNEL"

// RemoveChainsFunction defines the shell function remove_chains. That function deletes the iptables
// chains whose name prefix matches a regular expression, and the rules that jump to these chains.
//
// The output of iptables-save is unreliable: it omits the matches, and sometimes the rules, that it
// can't decode. For example, version 1.8.7 prints the rules of a newer version without their ports.
// The function therefore never writes a saved rule back, and does not rely on rule numbers. It
// deletes each jump rule by its text, which can match only a jump to the same chain. If that
// deletion fails, the emptied chain remains and has no effect.
//
//go:embed remove_chains.sh
var RemoveChainsFunction string
