# The lab's mirror has only Debian's version of runc.

runtime "containerd" {
  runc_version = "1.1.5"
}
