# Node pools. A pool holds the settings that several hosts share, and a host's
# own block overrides them. `kinstall validate -resolved` shows the result for
# each host.

cluster "production" {
  version  = "1.37.3"
  pod_cidr = "10.244.0.0/16"
}

ssh {
  user     = "root"
  key_file = "~/.ssh/id_ed25519"
}

# Defaults for all hosts. Pools and host blocks override them.
kubelet {
  settings = {
    maxPods      = 110
    evictionHard = { "memory.available" = "200Mi", "nodefs.available" = "10%" }
  }
}

# A few large pods, which must tolerate the taint. Images come from a mirror in
# the same rack.
pool "gpu" {
  labels = { accelerator = "gpu", disk = "ssd" }
  taints = ["accelerator=gpu:NoSchedule"]

  kubelet {
    settings = {
      maxPods        = 32
      evictionHard   = { "memory.available" = "2Gi" } # nodefs.available is inherited
      systemReserved = { cpu = "1", memory = "4Gi" }
    }
  }

  runtime {
    registry "docker.io" {
      mirrors = ["https://mirror.rack7.example.com"]
    }
  }
}

# Many small pods; the kubelets log more verbosely.
pool "small" {
  labels = { disk = "hdd" }

  kubelet {
    args     = { v = 3 }
    settings = { maxPods = 200 }
  }
}

host "master" {
  address = "192.168.10.11"
  roles   = ["etcd", "control-plane"]
}

host "gpu" {
  count   = 2
  address = cidrhost("192.168.10.0/24", 21 + count.index)
  roles   = ["worker"]
  pool    = "gpu"
}

# An older machine in the same pool, with less reserved memory and no SSD.
host "gpu-old" {
  address = "192.168.10.29"
  roles   = ["worker"]
  pool    = "gpu"
  labels  = { disk = null }

  kubelet {
    settings = { systemReserved = { memory = "1Gi" } } # cpu is inherited from the pool
  }
}

host "worker" {
  count   = 3
  address = cidrhost("192.168.10.0/24", 31 + count.index)
  roles   = ["worker"]
  pool    = count.index > 0 ? "small" : null # the first worker has no pool
}
