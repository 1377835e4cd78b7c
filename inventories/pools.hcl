# Machines of several kinds in one cluster. What those of a kind have in common
# stands in a pool; what one of them has alone, in its own block. `kinstall validate
# -resolved` shows what comes of it for each machine.

cluster "production" {
  version  = "1.36.3"
  pod_cidr = "10.244.0.0/16"
}

ssh {
  user     = "root"
  key_file = "~/.ssh/id_ed25519"
}

# For all machines, unless their pool or their own block says otherwise.
kubelet {
  settings = {
    maxPods      = 110
    evictionHard = { "memory.available" = "200Mi", "nodefs.available" = "10%" }
  }
}

# Few, large pods, and none that do not ask for it. Images come from a mirror in
# the same rack.
pool "gpu" {
  labels = { accelerator = "gpu", disk = "ssd" }
  taints = ["accelerator=gpu:NoSchedule"]

  kubelet {
    settings = {
      maxPods        = 32
      evictionHard   = { "memory.available" = "2Gi" } # and nodefs.available as above
      systemReserved = { cpu = "1", memory = "4Gi" }
    }
  }

  runtime {
    registry "docker.io" {
      mirrors = ["https://mirror.rack7.example.com"]
    }
  }
}

# Many small pods; their kubelets say more of what they do.
pool "small" {
  labels = { disk = "hdd" }

  kubelet {
    args     = { v = 3 }
    settings = { maxPods = 200 }
  }
}

host "master" {
  address = "192.168.10.11"
  roles   = ["etcd", "master"]
}

host "gpu" {
  count   = 2
  address = cidrhost("192.168.10.0/24", 21 + count.index)
  roles   = ["worker"]
  pool    = "gpu"
}

# An older machine of the same kind: less memory to reserve, and no SSD.
host "gpu-old" {
  address = "192.168.10.29"
  roles   = ["worker"]
  pool    = "gpu"
  labels  = { disk = null }

  kubelet {
    settings = { systemReserved = { memory = "1Gi" } } # and one CPU, as the pool says
  }
}

host "worker" {
  count   = 3
  address = cidrhost("192.168.10.0/24", 31 + count.index)
  roles   = ["worker"]
  pool    = count.index > 0 ? "small" : null # the first one is a worker like any other
}
