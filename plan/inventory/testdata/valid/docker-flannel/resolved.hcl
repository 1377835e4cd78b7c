cluster "redis" {
  pod_cidr          = "10.1.0.0/16"
  pod_subnet_size   = 24
  service_cidr      = "10.96.0.0/12"
  domain            = "cluster.local"
  cert_validity     = "8760h"
  cert_renew_before = "720h"
  cert_auto_renew   = true
  ca_validity       = "87600h"
  hardening         = "cis"
  timeout_factor    = 1
}

ssh {
  user        = "root"
  port        = 22
  agent       = true
  known_hosts = "/home/operator/.ssh/known_hosts"
  become      = false
  timeout     = "10s"
}

etcd {
  version  = "3.7.5"
  data_dir = "/var/lib/etcd"
  access   = "roles"
}

backup {
  enabled   = true
  every     = "12h"
  keep      = 5
  directory = "/var/lib/etcd-backups"
}

network "flannel" {
  mtu     = 1450
  backend = "vxlan"
  store   = "etcd"
  version = "0.28.11"
}

runtime "docker" {
  package             = "docker.io"
  cri_dockerd_version = "0.4.4"
  cni_version         = "1.9.1"
  sandbox_image       = "registry.k8s.io/pause:3.10.2"
  cgroup_driver       = "systemd"
  log_max_size        = "10m"
  log_max_file        = 3
  live_restore        = true
}

artifacts {
  hosts_download = false
}

pki {
  dir           = "/inventories/pki"
  key_algorithm = "ecdsa-p256"
}

kubelet {
  certificates         = "rotated"
  serving_certificates = "planned"
}

kube_proxy {
  mode = "iptables"
}

metrics {
  expose = false
}

dns {
  kind    = "coredns"
  version = "1.15.0"
  nodes   = false
}

preparation {
  set_hostname   = false
  swap           = "off"
  max_clock_skew = "2s"
}

rollout {
  workers          = "10%"
  drain            = true
  drain_timeout    = "5m"
  recovery_timeout = "10m"
  failure_domain   = "topology.kubernetes.io/zone"
}

host "one" {
  address = "10.27.1.1"
  roles   = ["container", "etcd"]
}

host "two" {
  address = "10.27.1.2"
  roles   = ["etcd"]
}

host "three" {
  address = "10.27.1.3"
  roles   = ["etcd"]
}
