# A control-plane node in a container, and a worker in a virtual machine. Only
# the container has settings for a shared kernel.

cluster "kernel" {
  version        = "1.37.3"
  timeout_factor = 4
}

network "routes" {}

dns {
  upstreams = []
}

runtime "containerd" {
  version      = "2.3.8"
  runc_version = "1.1.5"
}

host "taishan" {
  address = "10.93.0.11"
  roles   = ["etcd", "control-plane"]
  taints  = []

  kubelet {
    settings = {
      failCgroupV1 = false
      cgroupDriver = "cgroupfs"
      failSwapOn   = false
      evictionHard = {
        "imagefs.available" = "0%"
        "memory.available"  = "100Mi"
        "nodefs.available"  = "0%"
        "nodefs.inodesFree" = "0%"
      }
      imageGCHighThresholdPercent = 100
    }
  }

  runtime {
    settings = {
      plugins = { "io.containerd.cri.v1.runtime" = { restrict_oom_score_adj = true } }
    }
  }
}

host "emei" {
  address = "10.93.0.21"
  roles   = ["worker"]
}
