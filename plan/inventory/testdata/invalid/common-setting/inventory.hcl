cluster "c" {
  version = "1.36.3"
}

pool "p" {
  kubelet {
    certificates = "rotated"
    args         = { v = 2 }
  }

  runtime "docker" {
    version = "2.4.2"
  }
}

host "a" {
  address = "10.0.0.1"
  roles   = ["etcd", "master"]
  pool    = "p"

  kubelet {
    serving_certificates = "requested"
    settings             = { clusterDomain = "lab.local", maxPod = 5 }
  }

  runtime {
    version       = "2.4.2"
    sandbox_image = "registry.k8s.io/pause:3.10"
  }
}
