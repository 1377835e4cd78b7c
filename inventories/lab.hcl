# The four machines that `make lab` boots: three control-plane nodes, one of them
# with the load balancer, and a worker. Both are single points of failure, and the
# other settings suit only the lab. For your own cluster, run `kinstall init`.

variable "lab" {
  type        = string
  default     = "/var/lib/kinstall-lab/kinstall/operator"
  description = "Directory of the lab's SSH key and known_hosts"
}

variable "mirror" {
  type        = string
  default     = "~/.cache/kinstall/lab/mirror"
  description = "Directory of the components that the lab has built"
}

cluster "wuxia" {
  version      = "1.37.3"
  endpoint     = "kubernetes.default.svc:8443"
  pod_cidr     = "10.244.0.0/16"
  service_cidr = "10.96.0.0/12"
}

ssh {
  user        = "root"
  key_file    = "${var.lab}/id_ed25519"
  known_hosts = "${var.lab}/known_hosts"
}

etcd {
  version = "3.7.5"
}

network "routes" {}

runtime "containerd" {
  # The versions that the lab builds.
  version      = "2.3.8"
  runc_version = "1.1.5"

  # Lab machines are not allowed to lower oom_score_adj.
  settings = {
    plugins = {
      "io.containerd.cri.v1.runtime" = { restrict_oom_score_adj = true }
    }
  }
}

load_balancer "nginx" {
  hosts = ["emei"]
  port  = 8443
}

artifacts {
  source = var.mirror
}

kubelet {
  settings = {
    # The lab's kernel may use cgroup v1.
    failCgroupV1 = false
    cgroupDriver = "cgroupfs"
    failSwapOn   = false

    # The machines share your disk. Keep pods and images even if it is almost full.
    evictionHard                = { "memory.available" = "100Mi", "nodefs.available" = "0%", "imagefs.available" = "0%" }
    imageGCHighThresholdPercent = 100
  }
}

# Lab machines can't change the conntrack limits.
kube_proxy {
  settings = {
    conntrack = {
      maxPerCore            = 0
      min                   = 0
      tcpEstablishedTimeout = "0s"
      tcpCloseWaitTimeout   = "0s"
    }
  }
}

# The lab's network has no DNS server.
dns {
  upstreams = ["none"]
}

host "shaolin" {
  address = "10.88.0.11"
  roles   = ["etcd", "control-plane"]
}

host "wudang" {
  address = "10.88.0.12"
  roles   = ["etcd", "control-plane"]
}

host "emei" {
  address = "10.88.0.13"
  roles   = ["etcd", "control-plane"]
}

host "huashan" {
  address = "10.88.0.14"
  roles   = ["worker"]
  labels  = { zone = "north" }
}
