cluster "wuxia" {
  version = "1.36.3"
}

addon "shop" {
  manifests = ["shop.yaml", "shop.yaml"]
  after     = ["cert-manager"]
}

addon "cert-manager" {
}

addon "shop" {
  manifests = ["again.yaml"]
  after     = ["shop", "shpo"]
  images    = ["nginx:1.27", "ghcr.io/example/app", "ghcr.io/example/app:1@sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"]
}

addon "ingress" {
  manifests = ["ingress.yaml"]
  namespace = "ingress"
}

host "shaolin" {
  address = "10.27.53.32"
  roles   = ["etcd", "master"]
}

addon "remote" {
  manifests = [
    "https://example.com/app.yaml",
    "http://example.com/app.yaml",
    "oci://example.com/app:1",
    "https://anna:hush@example.com/app.yaml",
  ]
  chart = "oci://example.com/charts/app:1"
}

artifacts {
  mirror_hosts = ["nobody"]
}
