# Three etcd members without Kubernetes. Such an inventory needs flannel and a container host.

cluster "store" {}

network "flannel" {
  store = "etcd"
}

etcd {
  version = "3.7.5"
}

host "shaolin" {
  address = "10.88.0.11"
  roles   = ["etcd"]
}

host "wudang" {
  address = "10.88.0.12"
  roles   = ["etcd"]
}

host "emei" {
  address = "10.88.0.13"
  roles   = ["container", "etcd"]
}
