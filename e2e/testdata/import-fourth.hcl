host "huashan" {
  address = "10.88.0.14"
  roles   = ["worker"]
}
