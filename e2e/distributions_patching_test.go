package e2e

import (
	"strings"
	"testing"
)

// offerRPMs defines "offer NAME VERSION [TAG [SCRIPT]]", which publishes an empty package.
const offerRPMs = `set -e
offer() {
	printf 'Name: %s\nVersion: %s\nRelease: 1\nSummary: test\nLicense: MIT\n%s\n%%description\n%%post\n%s\n%%files\n' "$1" "$2" "${3-}" "${4-}" >/var/tmp/test.spec
	rpmbuild --quiet -bb --define '_rpmdir /var/tmp/updates' /var/tmp/test.spec
	createrepo_c --quiet /var/tmp/updates
}
printf '[updates]\nbaseurl=file:///var/tmp/updates\ngpgcheck=0\nexcludepkgs=tar\n' | tee /etc/yum.repos.d/updates.repo
`

func TestDistributionsPatching(t *testing.T) {
	partOf(t, "distributions")
	w := newMixedWorld(t, "e2e-patching", map[string]string{"taishan": "rhel9-like"}, kubernetes("single")...)
	w.apply(t)
	tell(t, []chapter{
		{"OpenSSL is patched, and the rest is listed", func(t *testing.T) {
			w.ssh(t, "taishan", offerRPMs+"offer openssl-libs 99; offer openssl 99 'Requires: openssl-libs = 99'; offer tar 99; offer sed 99 'Requires: unavailable'")
			r := w.mustRun(t, "reboot", "-yes", "-upgrade-packages", "-if-required", w.inventory)
			t.Log(r)
			w.ssh(t, "taishan", "rpm -q openssl-99 openssl-libs-99")
			for _, want := range []string{"the host's own configuration holds it", "the package manager kept it back"} {
				if !strings.Contains(strings.Join(strings.Fields(r.stdout), " "), want) {
					t.Errorf("the run does not say %q", want)
				}
			}
		}},
		{"an unusable repository stops the run", func(t *testing.T) {
			defer w.ssh(t, "taishan", "rm /etc/yum.repos.d/gone.repo")
			for gpgcheck, want := range map[string]string{"0": "gone", "1": "the repository gone requires signatures"} {
				w.ssh(t, "taishan", `printf '[gone]\nbaseurl=file:///gone\nskip_if_unavailable=True\nproxy_password=canary\ngpgcheck=`+gpgcheck+`\n' >/etc/yum.repos.d/gone.repo`)
				r := w.run(t, "reboot", "-yes", "-upgrade-packages", "-if-required", w.inventory)
				if r.code != 1 || !strings.Contains(r.String(), want) || strings.Contains(r.String(), "canary") {
					t.Error(r)
				}
			}
		}},
		{"sshd is upgraded if it rejects the new OpenSSL", func(t *testing.T) {
			const sshd = "/usr/local/sbin/sshd" // hides the real one from the check, but not from systemd
			w.ssh(t, "taishan", offerRPMs+`rpm -e --nodeps socat; offer socat 99 '' 'echo "echo OpenSSL version mismatch; exit 255" >`+sshd+"; chmod +x "+sshd+"'; offer openssh-server 99 '' 'rm "+sshd+"'; dnf clean all")
			w.apply(t)
			w.ssh(t, "taishan", "rpm -q socat-99 openssh-server-99")
		}},
		{"a package that breaks sshd stops the reboot", func(t *testing.T) {
			w.ssh(t, "taishan", offerRPMs+"offer gzip 99 '' 'echo NoSuchOption yes >>/etc/ssh/sshd_config'")
			if r := w.run(t, "reboot", "-yes", "-upgrade-packages", w.inventory); r.code != 1 || !strings.Contains(r.String(), "sshd can't start") {
				t.Error(r)
			}
		}},
	})
}
