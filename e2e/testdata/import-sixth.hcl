host "taishan" {
  address = "10.88.0.16"
  roles   = ["worker"]
}
