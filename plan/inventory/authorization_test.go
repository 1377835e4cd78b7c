package inventory

import "testing"

// An inventory without Kubernetes may still have authentication and authorization blocks. Compiling
// a webhook's CEL expressions normally needs the Kubernetes version. The inventory must load
// without one.
func TestAccessWithoutKubernetes(t *testing.T) {
	inv := mustLoad(t, `cluster "c" {}

runtime "docker" {}

authentication {
  config_file = "authentication.yaml"
}

authorization {
  webhook "policy" {
    kubeconfig_file  = "policy.kubeconfig"
    match_conditions = ["request.user == 'jane'"]
  }
}

host "a" {
  address = "10.27.1.1"
  roles   = ["container"]
}
`)
	if inv.Kubernetes() {
		t.Error("it has Kubernetes")
	}
}
