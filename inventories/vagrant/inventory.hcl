# The machines of the Vagrantfile beside this file; docs/getting-started/vagrant.md has the steps.

variable "provider" {
  type        = string
  default     = ""
  description = "Vagrant's provider; by default, the one that created the machine"

  validation {
    condition     = contains(["", "virtualbox", "libvirt"], var.provider)
    error_message = "The Vagrantfile knows the providers virtualbox and libvirt."
  }
}

locals {
  counts = yamldecode(file("machines.yaml"))

  # These addresses are on the private network. The cluster does not use Vagrant's NAT
  # interface, which has the default route.
  masters = { for i in range(local.counts.control_plane) : "master-${i + 1}" => "192.168.56.${11 + i}" }
  workers = { for i in range(local.counts.workers) : "worker-${i + 1}" => "192.168.56.${21 + i}" }

  # The directory in which `vagrant up` saves each machine's SSH key, host keys and architecture.
  dir = {
    for name in keys(merge(local.masters, local.workers)) : name => format(".vagrant/machines/%s/%s", name,
      var.provider != "" ? var.provider : can(file(".vagrant/machines/${name}/libvirt/id")) ? "libvirt" : "virtualbox"
    )
  }
}

cluster "vagrant" {
  version = "1.37.3"
}

# Vagrant's user may use sudo without a password.
ssh {
  user = "vagrant"
}

network "routes" {}

# Set each machine's hostname to the name of its host block.
preparation {
  set_hostname = true
}

host "master" {
  for_each     = local.masters
  name         = each.key
  address      = each.value
  roles        = ["etcd", "control-plane"]
  taints       = length(local.workers) == 0 ? [] : null # without workers, pods run here
  architecture = try(file("${local.dir[each.key]}/architecture"), null)

  ssh {
    key_file    = "${local.dir[each.key]}/private_key"
    known_hosts = "${local.dir[each.key]}/known_hosts"
  }
}

host "worker" {
  for_each     = local.workers
  name         = each.key
  address      = each.value
  roles        = ["worker"]
  architecture = try(file("${local.dir[each.key]}/architecture"), null)

  ssh {
    key_file    = "${local.dir[each.key]}/private_key"
    known_hosts = "${local.dir[each.key]}/known_hosts"
  }
}
