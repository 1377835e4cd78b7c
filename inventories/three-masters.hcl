# Three control-plane nodes and two workers. The cluster survives the loss of any
# one machine. `kinstall validate -resolved` shows the defaults of all omitted
# attributes.

cluster "production" {
  version = "1.37.3"

  # The API endpoint. kinstall points this name to the virtual IP in each
  # host's /etc/hosts, and adds it to the API server certificates. For your
  # workstation, add the name to your DNS.
  endpoint = "api.k8s.example.com:8443"

  # Each node gets a /24 of the pod network. Neither network may overlap with
  # the hosts' network.
  pod_cidr     = "10.244.0.0/16"
  service_cidr = "10.96.0.0/12"
}

ssh {
  user        = "root"
  key_file    = "~/.ssh/id_ed25519"
  known_hosts = "~/.ssh/known_hosts"
}

# Static routes between the pod subnets. All hosts must be on one layer 2
# network.
network "routes" {}

load_balancer "nginx" {
  hosts = ["master-1", "master-2", "master-3"]
  port  = 8443
  vip   = "192.168.10.40" # an unused address in the hosts' network
}

# Long-running nodes need more inotify watches than the kernel's default.
preparation {
  sysctls = { "fs.inotify.max_user_watches" = 1048576 }
}

kubelet {
  settings = {
    evictionHard = { "memory.available" = "200Mi" }
  }
}

# Three etcd members have a quorum as long as two of them are up.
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
  labels  = { "topology.kubernetes.io/zone" = "a" }
}

# The scheduler avoids this node for pods that don't tolerate the taint.
host "worker-2" {
  address = "192.168.10.22"
  roles   = ["worker"]
  labels  = { "topology.kubernetes.io/zone" = "b", disk = "ssd" }
  taints  = ["dedicated=database:PreferNoSchedule"]
}
