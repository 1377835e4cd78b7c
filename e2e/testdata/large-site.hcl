# Twenty hosts without Kubernetes, whose kubelets would be too much for a small machine.

cluster "large" {}

network "routes" {}

host "host" {
  count   = 20
  address = cidrhost("10.89.0.0/24", 10 + count.index)
  roles   = ["container"]
}
