# What a control-plane node needs on an emulated processor.

cluster "vagrant" {
  timeout_factor = 10
}

ssh {
  timeout = "60s"
}

controller_manager {
  args = { leader-elect-lease-duration = "300s", leader-elect-renew-deadline = "240s" }
}

scheduler {
  args = { leader-elect-lease-duration = "300s", leader-elect-renew-deadline = "240s" }
}
