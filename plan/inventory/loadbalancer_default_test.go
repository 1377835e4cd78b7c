package inventory

import (
	"io/fs"
	"testing"
)

func TestTwoOfThreeNodesKeepTheLoadBalancer(t *testing.T) {
	const text = `cluster "wuxia" { version = "1.37.3" }
host "cp" {
  count   = var.nodes
  address = cidrhost("10.0.0.0/24", 1 + count.index)
  roles   = count.index == 0 ? ["etcd", "control-plane"] : ["control-plane"]
}
variable "nodes" { type = number }`
	for _, nodes := range []string{"3", "2"} {
		inv, _, diags := Load("lab.hcl", Options{Vars: map[string]string{"nodes": nodes}, ReadFile: func(path string) ([]byte, error) {
			if path != "lab.hcl" {
				return nil, fs.ErrNotExist
			}
			return []byte(text), nil
		}})
		if diags.HasErrors() || !inv.BalancesLocally() || inv.Cluster.Endpoint.Host != "10.0.0.1" {
			t.Errorf("%s nodes: %v", nodes, diags)
		}
	}
}
