host "songshan" {
  address = "10.88.0.15"
  roles   = ["worker"]
}
