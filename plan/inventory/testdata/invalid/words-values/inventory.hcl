# What other installers call roles, networks and runtimes.
cluster "lab" {
  version = "1.36.3"
}

network "cilium" {}

runtime "cri-o" {}

host "kunlun" {
  address = "10.0.0.1"
  roles   = ["controlplane", "etcd"]
}

host "emei" {
  address = "10.0.0.2"
  roles   = ["controller+worker"]
}

host "wudang" {
  address = "10.0.0.3"
  roles   = ["kube_node"]
}
