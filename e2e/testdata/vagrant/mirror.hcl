# The lab's mirror has only these versions of containerd and runc.

runtime "containerd" {
  version      = "2.3.8"
  runc_version = "1.1.5"
}
