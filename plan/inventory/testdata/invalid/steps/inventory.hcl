cluster "wuxia" {
  version = "1.36.3"
}

step "nothing" {
  hosts = ["emei"]
}

step "wrong" {
  packages = ["Node Exporter"]
  files    = { "etc/motd" = "motd" }
  mode     = "rw"
  unit     = "dnsmasq"

  secret    = "cookie"
  directory = "/etc/dnsmasq.d"
  user      = "nobody at all"

  certificate = "/etc/nginx/tls.pem"
}

step "names" {
  unit      = "nginx.service"
  cert_sans = ["www.example.com"]
}

step "nothing" {
  unit = "cleanup.timer"
}

host "shaolin" {
  address = "10.27.53.32"
  roles   = ["etcd", "master"]
}

step "conditions" {
  unit    = "a.service"
  unless  = "true"
  spread  = "zone"
  before  = "etcd"
  after   = "dns"
  sysctls = { "net.ipv4.ip_forward" = 0 }
}

step "command" {
  run     = " "
  unless  = "true"
  creates = "/etc/done"
  before  = "master"
  count   = 0
}
