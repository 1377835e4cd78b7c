# A virtual machine as a load balancer, an etcd member and a worker. The other
# hosts are containers, and only they have settings for a shared kernel.

cluster "confined" {
  version        = "1.37.3"
  endpoint       = "kubernetes.default.svc:8443"
  timeout_factor = 4
}

network "routes" {}

load_balancer "haproxy" {
  hosts = ["emei", "wudang"]
  vip   = "10.93.0.40"
}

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

host "wudang" {
  address = "10.93.0.12"
  roles   = ["etcd"]
}

host "emei" {
  address = "10.93.0.21"
  roles   = ["etcd", "worker"]
}
