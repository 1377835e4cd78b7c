# The machines of the Vagrantfile beside this file; docs/getting-started/vagrant.md has the steps.

variable "provider" {
  type        = string
  default     = "virtualbox"
  description = "Vagrant's provider, which names the directory of the machines' keys"

  validation {
    condition     = contains(["virtualbox", "libvirt"], var.provider)
    error_message = "The Vagrantfile knows the providers virtualbox and libvirt."
  }
}

locals {
  masters = ["master-1", "master-2", "master-3"]
  workers = ["worker-1", "worker-2"]
  network = "192.168.56.0/24"
}

cluster "vagrant" {
  version  = "1.37.3"
}

# Vagrant's user may use sudo without a password.
ssh {
  user        = "vagrant"
  known_hosts = "known_hosts"
}

network "routes" {}

# Each node reaches the API servers through its own load balancer.
load_balancer "local" {}

# Set each machine's hostname to the name of its host block.
preparation {
  set_hostname = true
}

# Vagrant generates an SSH key for each machine.
host "master" {
  for_each = { for i, name in local.masters : name => cidrhost(local.network, 11 + i) }
  name     = each.key
  address  = each.value
  roles    = ["etcd", "control-plane"]

  ssh {
    key_file = ".vagrant/machines/${each.key}/${var.provider}/private_key"
  }
}

host "worker" {
  for_each = { for i, name in local.workers : name => cidrhost(local.network, 21 + i) }
  name     = each.key
  address  = each.value
  roles    = ["worker"]

  ssh {
    key_file = ".vagrant/machines/${each.key}/${var.provider}/private_key"
  }
}
