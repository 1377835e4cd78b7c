# Two load balancer hosts share a virtual IP. If its holder fails, the other host
# takes over within three seconds. The address does not move back when the first
# host returns.

cluster "production" {
  version = "1.37.3"

  # kinstall points this name to the virtual IP in each host's /etc/hosts, and
  # adds both to the API server certificates.
  endpoint = "api.k8s.example.com:8443"
}

ssh {
  user        = "root"
  key_file    = "~/.ssh/id_ed25519"
  known_hosts = "~/.ssh/known_hosts"
}

network "routes" {}

load_balancer "nginx" {
  hosts = ["balancer-1", "balancer-2"] # in order of priority
  port  = 8443
  vip   = "192.168.10.40" # an unused address in the hosts' network

  # Forwards to an ingress controller's NodePort on the labeled nodes.
  listen "https" {
    port        = 443
    target_port = 30443
    labels      = { ingress = "public" }
  }
}

host "balancer-1" {
  address = "192.168.10.31"
}

host "balancer-2" {
  address = "192.168.10.32"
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

host "worker-1" {
  address = "192.168.10.21"
  roles   = ["worker"]
  labels  = { ingress = "public" }
}

host "worker-2" {
  address = "192.168.10.22"
  roles   = ["worker"]
  labels  = { ingress = "public" }
}
