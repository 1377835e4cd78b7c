# Three control-plane nodes without a load balancer host. Each node runs its own
# HAProxy on 127.0.0.1, so no node depends on another one's load balancer. This is
# the default with three or more control-plane nodes, so the load_balancer block
# below is optional.

cluster "production" {
  version  = "1.37.3"
  pod_cidr = "10.244.0.0/16"

  # kubectl connects to master-1, and its kubeconfig has a context for each
  # control-plane node. For automatic failover, set endpoint to a DNS name with
  # several addresses or to your own load balancer.
}

ssh {
  user     = "root"
  key_file = "~/.ssh/id_ed25519"
}

load_balancer "local" {
  port = 7443
}

host "master-1" {
  address = "192.168.10.11"
  roles   = ["etcd", "control-plane"]
}

host "master-2" {
  address = "192.168.10.12"
  roles   = ["etcd", "control-plane"]
}

host "master-3" {
  address = "192.168.10.13"
  roles   = ["etcd", "control-plane"]
}

host "worker" {
  count   = 2
  address = cidrhost("192.168.10.0/24", 21 + count.index)
  roles   = ["worker"]
}
