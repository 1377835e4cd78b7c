package hostapply

var FirewalldReload = firewalldReload
