# Runs once, by chroot, after root-setup.sh: turns Debian into what kinstall finds on a
# machine of the RHEL family. What is installable there becomes a repository of RPMs, under
# the names, with the units and at the paths that RHEL 9 has; apt and dpkg go.
set -eu

work=/var/tmp/rpms
rpms=/var/cache/kinstall-rpms
mkdir -p "$work/tree" "$work/lists" "$rpms"

# called DEBIAN-NAME: what RHEL calls a package; the others keep their name.
called() {
	case $1 in
	base-files) echo rocky-release ;;
	conntrack) echo conntrack-tools ;;
	iproute2) echo iproute ;;
	iptables) echo iptables-nft ;;
	iputils-ping) echo iputils ;;
	libc6) echo glibc ;;
	libnginx-mod-stream) echo nginx-mod-stream ;;
	nginx-common) echo nginx-core ;;
	procps) echo procps-ng ;;
	selinux-policy-default) echo selinux-policy-targeted ;;
	selinux-utils) echo libselinux-utils ;;
	*) echo "$1" ;;
	esac
}

# upstream VERSION: Debian's without the epoch and its revision.
upstream() { echo "$1" | sed 's/^[0-9]*://; s/-[^-]*$//; s/-/./g'; }

# package NAME VERSION SUMMARY: the beginning of a package in a spec.
package() {
	printf '\n%%package -n %s\nVersion: %s\nRelease: 1.el9\nSummary: %s\nAutoReqProv: no\n' "$1" "$2" "$3"
	case $1 in
	bash) echo 'Provides: /bin/sh' ;;
	rocky-release) printf 'Provides: system-release = 9.6\nProvides: system-release(releasever) = 9\n' ;;
	esac
}

# build SPEC: makes its packages.
build() {
	rpmbuild --quiet -bb --define "_topdir $work" --define "_rpmdir $work/built" --define '_rpmfilename %%{NAME}.rpm' \
		--define 'debug_package %{nil}' --define '__os_install_post %{nil}' --define '_build_id_links none' \
		--define '_binary_payload w1.gzdio' --define '_unpackaged_files_terminate_build 0' "$1"
}

header='Name: debian
Version: 1
Release: 1
Summary: none
License: as in Debian
%description
None.'

# --- What is installed, as rpm knows it: names and versions, no files.

mkdir -p /etc/rpm
echo '%_dbpath /var/lib/rpm' >/etc/rpm/macros # Debian's rpm has one for each user
{
	echo "$header"
	dpkg-query -W -f '${Package} ${Version}\n' | while read -r name version; do
		name=$(called "$name")
		package "$name" "$(upstream "$version")" "$name"
		printf '%%description -n %s\n%s of Debian.\n%%files -n %s\n' "$name" "$name" "$name"
	done
} >"$work/installed.spec"
build "$work/installed.spec"
rpm --initdb
rpm -i --force-debian --nodeps --justdb "$work"/built/*.rpm
mv "$work"/built/*.rpm "$rpms" # a bundle has them as dependencies

# --- What is installable.

known=$(rpm -qa --qf '%{NAME} ')
cd "$REPOSITORY"
for deb in *.deb; do
	name=$(called "$(dpkg-deb -f "$deb" Package)")
	known="$known $name"
	mkdir "$work/tree/$name"
	dpkg-deb -x "$deb" "$work/tree/$name"
done

# Paths, units and users are those of RHEL 9; services neither start nor are enabled.
at() { # NAME PATH: writes a file of a package, 0644
	mkdir -p "$work/tree/$1/${2%/*}"
	cat >"$work/tree/$1/$2"
}
for tree in "$work"/tree/*; do
	for dir in bin sbin lib lib64; do
		if [ -d "$tree/$dir" ]; then
			mkdir -p "$tree/usr/$dir"
			cp -a "$tree/$dir/." "$tree/usr/$dir/"
			rm -r "${tree:?}/$dir"
		fi
	done
	rm -rf "$tree/etc/init.d" "$tree/etc/default" "$tree/usr/share/doc" "$tree/usr/share/man" "$tree/usr/share/lintian" "$tree/usr/share/bug"
done

tree=$work/tree/nginx-core
rm -rf "$tree/etc/nginx/nginx.conf" "$tree/etc/nginx/sites-available" "$tree/etc/nginx/sites-enabled" "$tree/etc/nginx/modules-available" \
	"$tree/etc/nginx/modules-enabled" "$tree/etc/nginx/snippets" "$tree/etc/ufw" "$tree/usr/share/nginx/modules" "$tree/usr/share/nginx/modules-available"
mkdir -p "$tree/usr/share/nginx/modules" "$tree/etc/nginx/conf.d" "$tree/etc/nginx/default.d" "$tree/var/log/nginx" "$tree/var/lib/nginx"
at nginx-core etc/nginx/nginx.conf <<'END'
user nginx;
worker_processes auto;
error_log /var/log/nginx/error.log;
pid /run/nginx.pid;

include /usr/share/nginx/modules/*.conf;

events {
    worker_connections 1024;
}

http {
    include             /etc/nginx/mime.types;
    default_type        application/octet-stream;
    include /etc/nginx/conf.d/*.conf;

    server {
        listen       80;
        listen       [::]:80;
        server_name  _;
        root         /usr/share/nginx/html;
        include /etc/nginx/default.d/*.conf;
    }
}
END
at nginx-core usr/lib/systemd/system/nginx.service <<'END'
[Unit]
Description=The nginx HTTP and reverse proxy server
After=network-online.target remote-fs.target nss-lookup.target
Wants=network-online.target

[Service]
Type=forking
PIDFile=/run/nginx.pid
ExecStartPre=/usr/bin/rm -f /run/nginx.pid
ExecStartPre=/usr/sbin/nginx -t
ExecStart=/usr/sbin/nginx
ExecReload=/usr/sbin/nginx -s reload
KillSignal=SIGQUIT
TimeoutStopSec=5
KillMode=mixed
PrivateTmp=true

[Install]
WantedBy=multi-user.target
END

tree=$work/tree/nginx-mod-stream
mkdir -p "$tree/usr/lib64/nginx"
mv "$tree/usr/lib/nginx/modules" "$tree/usr/lib64/nginx/"
rm -rf "$tree/usr/share/nginx" "$tree/etc"
at nginx-mod-stream usr/share/nginx/modules/mod-stream.conf <<'END'
load_module "/usr/lib64/nginx/modules/ngx_stream_module.so";
END

rm -r "$work"/tree/haproxy/etc "$work"/tree/haproxy/usr/lib/tmpfiles.d
mkdir -p "$work/tree/haproxy/etc/haproxy/conf.d" "$work/tree/haproxy/var/lib/haproxy"
at haproxy etc/sysconfig/haproxy <<'END'
# Add extra options to the haproxy daemon here.
OPTIONS=""
END
at haproxy etc/haproxy/haproxy.cfg <<'END'
global
    log         127.0.0.1 local2
    chroot      /var/lib/haproxy
    pidfile     /var/run/haproxy.pid
    maxconn     4000
    user        haproxy
    group       haproxy
    daemon
    stats socket /var/lib/haproxy/stats

defaults
    mode                    http
    log                     global
    timeout connect         10s
    timeout client          1m
    timeout server          1m

frontend main
    bind *:5000
    default_backend             app

backend app
    server  app1 127.0.0.1:5001 check
END
at haproxy usr/lib/systemd/system/haproxy.service <<'END'
[Unit]
Description=HAProxy Load Balancer
After=network-online.target
Wants=network-online.target

[Service]
EnvironmentFile=-/etc/sysconfig/haproxy
Environment="CONFIG=/etc/haproxy/haproxy.cfg" "PIDFILE=/run/haproxy.pid" "CFGDIR=/etc/haproxy/conf.d"
ExecStartPre=/usr/sbin/haproxy -f $CONFIG -f $CFGDIR -c -q $OPTIONS
ExecStart=/usr/sbin/haproxy -Ws -f $CONFIG -f $CFGDIR -p $PIDFILE $OPTIONS
ExecReload=/usr/sbin/haproxy -f $CONFIG -f $CFGDIR -c -q $OPTIONS
ExecReload=/bin/kill -USR2 $MAINPID
SuccessExitStatus=143
KillMode=mixed
Type=notify

[Install]
WantedBy=multi-user.target
END

at keepalived etc/sysconfig/keepalived <<'END'
# Options for keepalived. See `keepalived --help' output and keepalived(8).
KEEPALIVED_OPTIONS="-D"
END
at keepalived etc/keepalived/keepalived.conf <<'END'
! Configuration File for keepalived

global_defs {
   router_id LVS_DEVEL
}

vrrp_instance VI_1 {
    state MASTER
    interface eth0
    virtual_router_id 51
    priority 100
    virtual_ipaddress {
        192.168.200.16
    }
}
END
at keepalived usr/lib/systemd/system/keepalived.service <<'END'
[Unit]
Description=LVS and VRRP High Availability Monitor
After=network-online.target syslog.target
Wants=network-online.target

[Service]
Type=forking
PIDFile=/run/keepalived.pid
KillMode=process
EnvironmentFile=-/etc/sysconfig/keepalived
ExecStart=/usr/sbin/keepalived $KEEPALIVED_OPTIONS
ExecReload=/bin/kill -HUP $MAINPID

[Install]
WantedBy=multi-user.target
END

{
	echo "$header"
	printf '%%install\nfor tree in %s/tree/*; do cp -a "$tree/." %%{buildroot}/; done\n' "$work"
	for deb in *.deb; do
		name=$(called "$(dpkg-deb -f "$deb" Package)")
		package "$name" "$(upstream "$(dpkg-deb -f "$deb" Version)")" "$name"
		dpkg-deb -f "$deb" Pre-Depends Depends | sed 's/^[^:]*: //; s/, */\n/g' | sed 's/[ |:(].*//' | sort -u | while read -r other; do
			other=$(called "$other")
			case " $known " in *" $other "*) echo "Requires: $other" ;; esac
		done
		printf '%%description -n %s\n%s of Debian, as RHEL has it.\n' "$name" "$name"
		case $name in
		nginx-core) user=nginx ;;
		haproxy) user=haproxy ;;
		*) user= ;;
		esac
		if [ -n "$user" ]; then
			printf '%%pre -n %s\ngetent passwd %s >/dev/null || useradd -r -U -d /var/lib/%s -s /sbin/nologin %s\n' "$name" "$user" "$user" "$user"
		fi
		if [ -d "$work/tree/$name/usr/lib/systemd/system" ]; then
			printf '%%post -n %s\nsystemctl daemon-reload >/dev/null 2>&1 || :\n' "$name"
		fi
		# Folders that each machine has belong to no package here.
		(
			cd "$work/tree/$name"
			find . -mindepth 1 -type d | while read -r dir; do
				if [ ! -d "/$dir" ]; then echo "%dir \"${dir#.}\""; fi
			done
			find ./etc ! -type d 2>/dev/null | sed 's/^.\(.*\)/%config(noreplace) "\1"/'
			find . -path ./etc -prune -o ! -type d -print | sed 's/^.\(.*\)/"\1"/'
		) >"$work/lists/$name"
		printf '%%files -n %s -f %s\n' "$name" "$work/lists/$name"
	done
	package container-selinux 2.229.0 'a stand-in without a policy'
	printf '%%description -n container-selinux\nNothing.\n%%files -n container-selinux\n'
} >"$work/installable.spec"
build "$work/installable.spec"
mv "$work"/built/*.rpm "$rpms"
createrepo_c --quiet "$rpms"
cd /
rm -r "$work" "$REPOSITORY"

mkdir -p /etc/yum.repos.d
cat >/etc/yum.repos.d/rocky.repo <<END
[baseos]
name=Rocky Linux 9 - BaseOS
baseurl=file://$rpms
enabled=1
gpgcheck=0
END
printf '[main]\ngpgcheck=1\ninstallonly_limit=3\nclean_requirements_on_remove=True\nbest=True\nskip_if_unavailable=False\n' >/etc/dnf/dnf.conf

# --- SELinux: the real semanage and setsebool change a real store of Debian's policy. As
# no kernel enforces it here, the programs that ask the kernel are stand-ins.

printf '(boolean %s false)\n' haproxy_connect_any keepalived_connect_any >/var/tmp/rhel.cil
semodule -i /var/tmp/rhel.cil # booleans that only RHEL's policy has
rm /var/tmp/rhel.cil
# A kernel without SELinux would have the next boot do nothing but give files their contexts.
rm /usr/lib/systemd/system-generators/selinux-autorelabel-generator.sh
program() {
	rm -f "/usr/sbin/$1"
	cat >"/usr/sbin/$1"
	chmod 0755 "/usr/sbin/$1"
}
program selinuxenabled <<'END'
#!/bin/sh
exit 0
END
program getsebool <<'END'
#!/bin/sh
case $1 in
haproxy_connect_any | httpd_can_network_connect | keepalived_connect_any) ;;
*) echo "Error getting active value for $1" >&2; exit 255 ;;
esac
if grep -qsx "$1=1" /var/lib/selinux/default/active/booleans.local; then echo "$1 --> on"; else echo "$1 --> off"; fi
END
program restorecon <<'END'
#!/bin/sh
echo "restorecon $*" >>/var/log/restorecon
missing=
for word; do
	case $word in
	-*i*) missing=ignored ;;
	-*) ;;
	*) if [ -z "$missing" ] && [ ! -e "$word" ]; then echo "restorecon: lstat($word) failed: No such file or directory" >&2; exit 255; fi ;;
	esac
done
END

# --- The rest of what makes it another system.

cat >/usr/lib/os-release <<'END'
NAME="Rocky Linux"
VERSION="9.6 (Blue Onyx)"
ID="rocky"
ID_LIKE="rhel centos fedora"
VERSION_ID="9.6"
PLATFORM_ID="platform:el9"
PRETTY_NAME="Rocky Linux 9.6 (Blue Onyx)"
END
echo 'Rocky Linux release 9.6 (Blue Onyx)' >/etc/redhat-release
ln -sf bash /usr/bin/sh
sed -i 's|^\(Defaults[[:blank:]]*secure_path=\).*|\1"/sbin:/bin:/usr/sbin:/usr/bin"|' /etc/sudoers
rm -rf /etc/debian_version /etc/apt /var/lib/apt /var/cache/apt /var/lib/dpkg /etc/init.d /etc/rc?.d
rm -f /usr/bin/apt* /usr/bin/dpkg* /usr/sbin/dpkg* /usr/sbin/update-rc.d /usr/sbin/invoke-rc.d /usr/lib/systemd/systemd-sysv-install
mkdir -p /etc/sysconfig
# With cgroups v1, systemd in a container doesn't see its managers for users end, and the
# next login waits for that.
sed -i '/pam_systemd/d' /etc/pam.d/common-session
