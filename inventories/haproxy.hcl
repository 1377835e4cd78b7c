# Three control-plane nodes behind HAProxy on dedicated hosts. HAProxy checks each
# API server's readiness once a second. The endpoint's name points to a virtual
# IP, which moves to the other load balancer if its host fails.

cluster "production" {
  version  = "1.37.3"
  endpoint = "api.k8s.example.com:8443"
  pod_cidr = "10.244.0.0/16"
}

ssh {
  user     = "root"
  key_file = "~/.ssh/id_ed25519"
}

load_balancer "haproxy" {
  hosts = ["balancer-1", "balancer-2"]
  vip   = "192.168.10.40" # an unused address in the hosts' network

  # master-1 gets twice as many connections as each of the others.
  weights = { master-1 = 2 }
}

host "balancer-1" {
  address = "192.168.10.8"
}

host "balancer-2" {
  address = "192.168.10.9"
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
