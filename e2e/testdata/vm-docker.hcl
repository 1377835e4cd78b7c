# Kubernetes on Docker: a control-plane node in a container, and a worker in a
# virtual machine. Only the container has settings for a shared kernel.

cluster "docker" {
  version        = "1.37.3"
  timeout_factor = 4
}

network "routes" {}

dns {
  upstreams = []
}

runtime "docker" {
  cri_dockerd_version = "0.4.4"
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
      default-runtime = "lab"
      runtimes        = { lab = { path = "/usr/local/sbin/lab-runc" } }
    }
  }
}

host "emei" {
  address = "10.93.0.21"
  roles   = ["worker"]
}
