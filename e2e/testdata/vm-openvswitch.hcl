# Two virtual machines with Docker and Open vSwitch's kernel datapath.

cluster "redis" {
  pod_cidr       = "10.1.0.0/16"
  timeout_factor = 4
}

network "openvswitch" {}

runtime "docker" {}

host "taishan" {
  address    = "10.90.0.11"
  roles      = ["container"]
  pod_subnet = "10.1.10.0/24"
}

host "heng" {
  address = "10.90.0.13"
  roles   = ["container"]
}
