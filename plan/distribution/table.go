package distribution

// RedHat is the name of the family of RHEL and its derivatives.
const RedHat = "RHEL"

var (
	debian = &Family{
		Name: "Debian", Manager: APT, Install: "apt-get install", EnablesDefaults: true, Firewall: "none", Confinement: "AppArmor",
		NewerIPTables: "upgrade the distribution, or switch to the legacy backend and reboot:\n" +
			"apt-get install iptables && for p in iptables ip6tables; do update-alternatives --set $p /usr/sbin/$p-legacy; done",
	}
	redHat = &Family{
		Name: RedHat, Manager: DNF, Install: "dnf install", SharesPackages: true, Firewall: "firewalld", Confinement: "SELinux",
		NewerIPTables: "upgrade iptables:\ndnf upgrade iptables-nft",
	}
)

// madeFromRHEL is the display name of the RHEL releases in the table below. It lists RHEL and its
// derivatives.
const madeFromRHEL = "RHEL, Rocky Linux, AlmaLinux, CentOS Stream, Oracle Linux"

const oldLibrary = "too old for containerd 2.1 and newer"

// This table lists each distribution's releases from old to new.
var releases = []Release{
	{Family: debian, ID: "debian", Name: "Debian", Version: "11", Support: Untried, Glibc: "2.31", Docker: "20.10", HAProxy: "2.2", Remark: oldLibrary},
	{Family: debian, ID: "debian", Name: "Debian", Version: "12", Support: Tried, Glibc: "2.36", Docker: "20.10"},
	{Family: debian, ID: "debian", Name: "Debian", Version: "13", Support: Tried, Glibc: "2.41", Remark: "tested with each runtime, network and load balancer; other tests run on Debian 12"},
	{Family: debian, ID: "ubuntu", Name: "Ubuntu", Version: "20.04", Support: Untried, Glibc: "2.31", HAProxy: "2.0", Remark: oldLibrary},
	{Family: debian, ID: "ubuntu", Name: "Ubuntu", Version: "22.04", Support: Untried, Glibc: "2.35"},
	{Family: debian, ID: "ubuntu", Name: "Ubuntu", Version: "24.04", Support: Untried, Glibc: "2.39"},
	{Family: debian, ID: "ubuntu", Name: "Ubuntu", Version: "26.04", Support: Untried, Glibc: "2.43", Remark: "tests run on [an imitation](../getting-started/limitations.md#rhel-and-ubuntu)"},
	{Family: redHat, ID: "rhel", Name: madeFromRHEL, Version: "8", Support: Refused, Glibc: "2.28", Remark: "its kernel and cgroups are too old"},
	{Family: redHat, ID: "rhel", Name: madeFromRHEL, Version: "9", Support: Untried, Glibc: "2.34", Remark: "tests run on [an imitation](../getting-started/limitations.md#rhel-and-ubuntu)"},
	{Family: redHat, ID: "rhel", Name: madeFromRHEL, Version: "10", Support: Untried, Glibc: "2.39"},
}

// This table maps a Debian package to its names in other distributions. The inner key is a family
// name or a release's "ID VERSION". An empty list means that the package is unavailable.
var packages = map[string]map[string][]string{
	"bird2":     {"RHEL": nil}, // RHEL has it only in EPEL, and that package uses other paths
	"conntrack": {"RHEL": {"conntrack-tools"}},
	// Since Debian 13 the CLI is a separate package, which docker.io only recommends.
	"docker.io":    {"debian 13": {"docker.io", "docker-cli"}, "RHEL": {"docker-ce"}},
	"iproute2":     {"RHEL": {"iproute"}},
	"iptables":     {"RHEL": {"iptables-nft"}},
	"iputils-ping": {"RHEL": {"iputils"}},
	// Every container host installs kmod, so this entry also lists the other packages that
	// containers need on RHEL. These provide the SELinux policy for containers. RHEL 10 also needs
	// kernel-modules-extra, because its cloud images lack modules such as br_netfilter.
	"kmod": {"RHEL": {"kmod", "container-selinux", "policycoreutils-python-utils"}, "rhel 10": {"kmod", "container-selinux", "policycoreutils-python-utils", "kernel-modules-extra"}},
	// policycoreutils-python-utils provides semanage, which is needed to let nginx listen on the
	// API port under SELinux.
	"nginx":               {"RHEL": {"nginx", "policycoreutils-python-utils"}},
	"libnginx-mod-stream": {"RHEL": {"nginx-mod-stream"}},
	"openvswitch-switch":  {"RHEL": nil}, // RHEL has it only in extra repositories, and with another systemd unit
	"procps":              {"RHEL": {"procps-ng"}},
}

// This table maps a file path on Debian to the equivalent path in other distribution families. Each
// path has its own template.
var paths = map[string]map[string]string{
	// The name starts with "zz" because nginx reads these files in alphabetical order, and
	// mod-stream.conf must load the stream module first.
	"/etc/nginx/modules-enabled/99-kinstall-stream.conf": {"RHEL": "/usr/share/nginx/modules/zz-kinstall-stream.conf"},
	// RHEL needs its own drop-in file, because its haproxy.service uses other environment variables
	// than Debian's.
	"/etc/systemd/system/haproxy.service.d/kinstall.conf": {"RHEL": "/etc/systemd/system/haproxy.service.d/kinstall-rhel.conf"},
}
