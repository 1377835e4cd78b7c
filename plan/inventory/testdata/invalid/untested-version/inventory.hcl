cluster "lab" {
  version = "1.38.0-rc.0"
}

host "kunlun" {
  address = "10.0.0.1"
  roles   = ["etcd", "master"]
}
