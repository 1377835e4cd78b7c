# A single-node cluster, for experiments or a small edge service. Without a
# load balancer, clients connect to the API server directly.

cluster "solo" {
  version = "1.37.3"
}

ssh {
  key_file = "~/.ssh/id_ed25519"
}

host "solo" {
  address = "192.168.10.5"
  roles   = ["etcd", "control-plane"]
  taints  = [] # allow pods on the control-plane node
}
