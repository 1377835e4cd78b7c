# shellcheck shell=sh
# Runs by chroot at the end of building a virtual machine's root file system. It
# makes Debian's SELinux policy enforcing, and labels all files.

# Debian's policy does not confine keepalived, but RHEL's does. This module gives
# keepalived the access to files and ports that docs/reference/selinux.md lists for RHEL.
cat >/var/tmp/keepalived.cil <<'END'
(type keepalived_t)
(type keepalived_exec_t)
(type keepalived_var_run_t)
(roletype system_r keepalived_t)
(roletype object_r keepalived_exec_t)
(roletype object_r keepalived_var_run_t)
(typeattributeset domain (keepalived_t))
(typeattributeset daemon (keepalived_t))
(typeattributeset init_domain_type (keepalived_t))
(typeattributeset nsswitch_domain (keepalived_t))
(typeattributeset file_type (keepalived_exec_t keepalived_var_run_t))
(typeattributeset non_auth_file_type (keepalived_exec_t keepalived_var_run_t))
(typeattributeset non_security_file_type (keepalived_exec_t keepalived_var_run_t))
(typeattributeset exec_type (keepalived_exec_t))
(typeattributeset entry_type (keepalived_exec_t))
(typeattributeset pidfile (keepalived_var_run_t))
(filecon "/usr/sbin/keepalived" file (system_u object_r keepalived_exec_t ((s0) (s0))))
(filecon "/usr/bin/keepalived" file (system_u object_r keepalived_exec_t ((s0) (s0))))
(filecon "/run/keepalived.*" any (system_u object_r keepalived_var_run_t ((s0) (s0))))

; systemd starts it.
(typetransition init_t keepalived_exec_t process keepalived_t)
(allow init_t keepalived_t (process (transition)))
(allow keepalived_t keepalived_exec_t (file (entrypoint execute getattr map open read)))
(allow keepalived_t init_t (fd (use)))
(allow keepalived_t init_t (process (sigchld signull)))

; It reads /proc/1/stat to detect systemd, and reports that it is ready.
(allow keepalived_t init_t (dir (search)))
(allow keepalived_t init_t (file (getattr open read)))
(allow keepalived_t init_runtime_t (dir (search)))
(allow keepalived_t systemd_runtime_notify_t (sock_file (getattr write)))
(allow keepalived_t init_t (unix_dgram_socket (sendto)))

; It owns its files in /run.
(typetransition keepalived_t var_run_t file keepalived_var_run_t)
(typetransition keepalived_t var_run_t dir keepalived_var_run_t)
(allow keepalived_t var_run_t (dir (add_name getattr open read remove_name search watch write)))
(allow keepalived_t keepalived_var_run_t (dir (all)))
(allow keepalived_t keepalived_var_run_t (file (all)))
(typetransition keepalived_t tmpfs_t file keepalived_var_run_t)

; It reads the base system, and executes programs and shells.
(typeattribute keepalived_readable)
(typeattributeset keepalived_readable (bin_t etc_t lib_t locale_t usr_t cert_t proc_t proc_net_t sysfs_t sysctl_t sysctl_kernel_t sysctl_net_t))
(allow keepalived_t keepalived_readable (dir (getattr open read search)))
(allow keepalived_t keepalived_readable (file (getattr ioctl map open read)))
(allow keepalived_t keepalived_readable (lnk_file (getattr read)))
(allow keepalived_t bin_t (file (execute execute_no_trans)))
(allow keepalived_t shell_exec_t (file (execute execute_no_trans getattr map open read)))
(allow keepalived_t sysctl_net_t (file (write)))
(allow keepalived_t urandom_device_t (chr_file (getattr open read)))
(allow keepalived_t kernel_t (system (module_request)))

; It logs.
(allow keepalived_t devlog_t (sock_file (getattr write)))
(allow keepalived_t syslogd_runtime_t (dir (search)))
(allow keepalived_t syslogd_t (unix_dgram_socket (sendto)))

; It manages addresses and speaks VRRP.
(allow keepalived_t self (capability (dac_read_search kill net_admin net_raw setgid setuid sys_admin sys_nice)))
(allow keepalived_t self (process (fork getpgid getsched setpgid setrlimit setsched sigchld sigkill signal signull sigstop)))
(allow keepalived_t self (dir (getattr open read search)))
(allow keepalived_t self (file (getattr open read write)))
(allow keepalived_t self (lnk_file (getattr read)))
(allow keepalived_t self (fifo_file (all)))
(allow keepalived_t self (netlink_generic_socket (all)))
(allow keepalived_t self (netlink_netfilter_socket (all)))
(allow keepalived_t self (netlink_route_socket (all)))
(allow keepalived_t self (packet_socket (all)))
(allow keepalived_t self (rawip_socket (all)))
(allow keepalived_t self (tcp_socket (all)))
(allow keepalived_t self (udp_socket (all)))
(allow keepalived_t self (unix_dgram_socket (all)))
(allow keepalived_t self (unix_stream_socket (all)))
(allow keepalived_t node_t (rawip_socket (node_bind)))

(boolean keepalived_connect_any false)
(booleanif keepalived_connect_any (true (allow keepalived_t port_type (tcp_socket (name_connect)))))
END
semodule -n -s default -i /var/tmp/keepalived.cil
rm /var/tmp/keepalived.cil

sed -i 's/^SELINUX=.*/SELINUX=enforcing/' /etc/selinux/config
setfiles -F /etc/selinux/default/contexts/files/file_contexts /
