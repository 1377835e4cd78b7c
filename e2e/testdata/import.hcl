# Only the machines: kubeadm installs the cluster, and kinstall import writes its inventory.

cluster "machines" {
  version = "1.37.3"
}

network "routes" {}

runtime "containerd" {
  # The versions in the mirror.
  version      = "2.3.8"
  runc_version = "1.1.5"
}

host "shaolin" {
  address = "10.88.0.11"
  roles   = ["etcd", "master"]
}

host "wudang" {
  address = "10.88.0.12"
  roles   = ["worker"]
}

host "emei" {
  address = "10.88.0.13"
  roles   = ["worker"]
}
