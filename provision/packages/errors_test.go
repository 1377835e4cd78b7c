package packages

import (
	"strings"
	"testing"

	"github.com/kinstall/kinstall/provision/ssh"
)

// apt's long output is reduced to a cause and a hint.
func TestPackagesAreExplained(t *testing.T) {
	const lists = `Err:5 file:/srv/gone ./ Release
  File not found - /srv/gone/./Release (2: No such file or directory)
Ign:9 http://mirror.example/x stable InRelease
Err:9 http://mirror.example/x stable InRelease
  Unable to connect to mirror.example:http:
`
	const sources = `/etc/apt/sources.list:deb http://mirror.example.com/debian bookworm main
/etc/apt/sources.list.d/kubernetes.list:deb [trusted=yes] file:/srv/gone ./
/etc/apt/sources.list.d/x.sources:URIs: http://mirror.example/x/
`
	for _, tt := range []struct{ name, said, lists, text, hint string }{
		{"no source has it", "E: Unable to locate package nginx\n", "",
			"no package source has nginx", "add a source that provides it"},
		{"dead sources", "E: Package 'nginx' has no installation candidate\n", lists,
			"no package source has nginx", "these sources can't be read: file:/srv/gone in /etc/apt/sources.list.d/kubernetes.list (File not found - /srv/gone/./Release (2: No such file or directory)); http://mirror.example/x in /etc/apt/sources.list.d/x.sources (Unable"},
		{"on hold", `The following NEW packages will be installed:
  dnsmasq dnsmasq-base
The following held packages will be changed:
  dnsmasq
0 upgraded, 2 newly installed, 0 to remove and 0 not upgraded.
E: Held packages were changed and -y was used without --allow-change-held-packages.
`, lists, "on hold on this host: dnsmasq", "apt-mark unhold dnsmasq"},
		{"conflicts with another package", `The following packages will be REMOVED:
  containerd.io docker-ce
The following NEW packages will be installed:
  nginx
0 upgraded, 1 newly installed, 1 to remove and 0 not upgraded.
E: Packages need to be removed but remove is disabled.
`, "", "it conflicts with containerd.io docker-ce", "apt-get remove containerd.io docker-ce"},
		{"dependencies", `The following packages have unmet dependencies:
 needy : Depends: absent-lib (>= 2) but it is not installable
E: Unable to correct problems, you have held broken packages.
`, "", "it has unmet dependencies: needy : Depends: absent-lib (>= 2) but it is not installable", "apt-mark showhold"},
		{"sources that can't be parsed", `E: Malformed line 1 in source list /etc/apt/sources.list.d/bad.list (type)
E: The list of sources could not be read.
`, "", "apt can't read its sources: Malformed line 1 in source list /etc/apt/sources.list.d/bad.list (type)", "fix or remove that file"},
		{"a package that can't be set up", `Setting up broken (1) ...
dpkg: error processing package broken (--configure):
 installed broken package post-installation script subprocess returned error exit status 1
E: Sub-process /usr/bin/dpkg returned an error code (1)
`, "", "the package broken can't be set up: installed broken package post-installation", "dpkg --configure broken"},
		{"something else", "E: What nobody has seen yet\n", "", "emei: package:nginx: exit code 1: E: What nobody has seen yet", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			exit := &ssh.ExitError{Host: "emei", Command: "package:other", ExitCode: 1, Stderr: []byte(
				packageMark + "nginx\n" + tt.said + "\n" + packageMark + "other\nE: nonsense\n" + listsMark + "\n" + tt.lists + "\n" + sourcesMark + "\n" + sources)}
			err := Explain("nginx", "package:nginx", exit)
			if err == nil || !strings.HasPrefix(err.Error(), tt.text) || !strings.Contains(ssh.Hint(err), tt.hint) || strings.Contains(err.Error(), "\n") {
				t.Errorf("%v\nhint: %s", err, ssh.Hint(err))
			}
			if err := Explain("socat", "package:socat", exit); err != nil {
				t.Errorf("a package that is there: %v", err)
			}
		})
	}
}

// dnf's output is reduced to a cause and a hint.
func TestDNFIsExplained(t *testing.T) {
	for _, tt := range []struct{ name, said, text, hint string }{
		{"not registered", "This system is not registered with an entitlement server. You can use subscription-manager to register.\nError: There are no enabled repositories in \"/etc/yum.repos.d\".\n",
			"this host is not registered", "subscription-manager register"},
		{"modules", "All matches were filtered out by modular filtering for argument: nginx\nError: Unable to find a match: nginx\n",
			"nginx is hidden by a module's stream", "dnf module reset"},
		{"excluded", "All matches were filtered out by exclude filtering for argument: nginx\nError: Unable to find a match: nginx\n",
			"excluded on this host: nginx", "versionlock"},
		{"dependencies", "Error: \n Problem: conflicting requests\n  - nothing provides nginx-core = 2:1.26 needed by nginx-2:1.26-1.el9.x86_64 from extra\n(try to add '--skip-broken' to skip uninstallable packages)\n",
			"it conflicts with installed packages: conflicting requests - nothing provides nginx-core = 2:1.26 needed by nginx-2:1.26-1.el9.x86_64 from extra", "/etc/yum.repos.d"},
		{"no disk space", "Error Summary\n-------------\nDisk Requirements:\n   At least 12MB more space needed on the /usr filesystem.\n",
			"12MB more disk space is needed in /usr", "dnf clean packages"},
		{"download", "Error: Error downloading packages:\n  Cannot download nginx-1.26-1.el9.x86_64.rpm: All mirrors were tried\n",
			"Cannot download nginx-1.26-1.el9.x86_64.rpm: All mirrors were tried", "`proxy`"},
		{"not signed", "Package nginx-1.26-1.el9.x86_64.rpm is not signed\nError: GPG check FAILED\n",
			"a package is not signed by a key that the host trusts", "rpm --import"},
		{"a script", "error: %prein(nginx-1.26) scriptlet failed, exit status 1\nError in PREIN scriptlet in rpm package nginx\n",
			"the package nginx can't be set up: its PREIN script fails", "dnf reinstall nginx"},
	} {
		exit := &ssh.ExitError{Host: "emei", Command: "package:nginx", ExitCode: 1, Stderr: []byte(packageMark + "nginx\n" + tt.said + "\n" + listsMark + "\n" + sourcesMark + "\n")}
		err := Explain("nginx", "package:nginx", exit)
		if err == nil || !strings.HasPrefix(err.Error(), tt.text) || !strings.Contains(ssh.Hint(err), tt.hint) || strings.Contains(err.Error(), "\n") || strings.HasSuffix(err.Error(), " ") {
			t.Errorf("%s: %v\nhint: %s", tt.name, err, ssh.Hint(err))
		}
	}
}
