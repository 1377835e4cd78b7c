# Twenty hosts without Kubernetes, whose kubelets would be too much for a small machine.

variable "hosts" {
  type    = number
  default = 20
}

cluster "large" {}

network "routes" {}

host "host" {
  count   = var.hosts
  address = cidrhost("10.89.0.0/24", 10 + count.index)
  roles   = ["container"]
}
