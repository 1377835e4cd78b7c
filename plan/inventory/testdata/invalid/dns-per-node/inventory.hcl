cluster "wuxia" {
  version = "1.33.7"
}

dns {
  per_node = true
}

host "shaolin" {
  address = "10.0.0.1"
  roles   = ["etcd", "master"]
}
