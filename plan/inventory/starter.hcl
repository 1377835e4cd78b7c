# A highly available Kubernetes cluster: three control-plane nodes, two workers.
# It survives the loss of any one machine.
#
# Change the addresses below to those of your machines (Debian 12 or later,
# reachable by SSH), then:
#
#   kinstall validate inventory.hcl     check this file
#   kinstall diff     inventory.hcl     preview the installation, without machines
#   kinstall plan     inventory.hcl     see what would change on the machines
#   kinstall apply    inventory.hcl     change it
#
# docs/reference/inventory.md describes every block and attribute.

cluster "my-cluster" {
  version = "1.37.3"

  # kubectl connects to master-1. If that machine is down, use another context:
  #
  #   kubectl --context my-cluster@master-2 get nodes
  #
  # For automatic failover, set your own load balancer or a DNS name with the
  # addresses of all control-plane nodes.
  # endpoint = "api.example.com:6443"

  # The pod and service networks. They must not overlap with your machines' network.
  pod_cidr     = "10.244.0.0/16"
  service_cidr = "10.96.0.0/12"

  # Additional names and addresses for the API server certificates.
  # cert_sans = ["api.example.com"]
}

# SSH access to the machines. Host keys are always verified.
ssh {
  user        = "root"
  key_file    = "~/.ssh/id_ed25519"
  known_hosts = "~/.ssh/known_hosts"

  # To log in as another user and use sudo:
  # user = "debian"

  # To connect through a bastion (jump host):
  # bastion {
  #   address = "gate.example.com"
  # }
}

# The pod network: a static route to each node's subnet of pod_cidr.
# Choose "external" to install your own CNI plugin.
network "routes" {
  # Enforce NetworkPolicy objects. Not available with dual-stack or "external".
  # Remove the next line on Ubuntu 22.04, whose iptables is too old.
  policies = true
}

# Each node answers the DNS queries of its own pods, also if another node fails.
dns {
  per_node = true
}

# Each node reaches the API servers through its own load balancer. For a virtual
# IP instead, see docs/guides/high-availability.md.
load_balancer "local" {}

# Three etcd members tolerate the loss of one machine.
host "master-1" {
  address = "192.0.2.11"
  roles   = ["etcd", "control-plane"]
}

host "master-2" {
  address = "192.0.2.12"
  roles   = ["etcd", "control-plane"]
}

host "master-3" {
  address = "192.0.2.13"
  roles   = ["etcd", "control-plane"]
}

# If one worker fails, its pods move to the other one.
host "worker-1" {
  address = "192.0.2.21"
  roles   = ["worker"]
}

host "worker-2" {
  address = "192.0.2.22"
  roles   = ["worker"]

  # labels = { zone = "north" }
  # taints = ["dedicated=db:NoSchedule"]
}
