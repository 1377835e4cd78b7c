# A cluster with an identity provider and a webhook that may refuse. The issuer's URL
# is known when the test runs.

cluster "wuxia" {
  version = "1.37.3"
}

network "routes" {}

dns {
  upstreams = []
}

authentication {
  oidc "corp" {
    issuer_url      = "https://id.invalid"
    client_id       = "kubernetes"
    username_claim  = "email"
    username_prefix = ""
    groups_claim    = "groups"
    required_claims = { hd = "example.com" }
    ca_file         = "id-ca.pem"
  }
}

authorization {
  webhook "guard" {
    kubeconfig_file = "guard.kubeconfig"
    before_rbac     = true
    timeout         = "1s"
  }
}

api_server {
  args = { v = 1 }
}

host "taishan" {
  address = "10.89.0.11"
  roles   = ["etcd", "master"]
  taints  = []
}
