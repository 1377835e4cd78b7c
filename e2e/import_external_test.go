package e2e

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/e2e/components"
)

const externalMembers = "infra0=https://10.88.0.14:2380,songshan=https://10.88.0.15:2380,taishan=https://10.88.0.16:2380"

// etcdPodScript sets up a member as kubeadm's guide does: as a static pod of a standalone kubelet. The
// member's name is not the hostname. Its certificate is valid for all members.
const etcdPodScript = `set -e
cat >/root/etcd.yaml <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
nodeRegistration: {name: infra0}
localAPIEndpoint: {advertiseAddress: 10.88.0.14}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v%s
etcd:
  local:
    imageTag: %s-0
    serverCertSANs: [10.88.0.15, 10.88.0.16]
    extraArgs:
    - {name: initial-cluster, value: "` + externalMembers + `"}
    - {name: listen-client-urls, value: "https://10.88.0.14:2379"}
END
for phase in "certs etcd-ca" "certs etcd-server" "certs etcd-peer" "certs etcd-healthcheck-client" "certs apiserver-etcd-client" "etcd local"; do
	kubeadm init phase $phase --config /root/etcd.yaml
done
mkdir -p /etc/systemd/system/kubelet.service.d
cat >/etc/systemd/system/kubelet.service.d/kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
address: 127.0.0.1
staticPodPath: /etc/kubernetes/manifests
failCgroupV1: false
failSwapOn: false
evictionHard: {memory.available: 100Mi}
imageGCHighThresholdPercent: 100
END
printf '[Service]\nExecStart=\nExecStart=/usr/bin/kubelet --config=/etc/systemd/system/kubelet.service.d/kubelet.yaml\n' >/etc/systemd/system/kubelet.service.d/20-etcd-service-manager.conf
systemctl daemon-reload; systemctl restart kubelet.service`

// etcdUnitScript sets up a member as a systemd unit, with its settings in both variables and flags.
const etcdUnitScript = `set -e
tar -xzf /root/etcd.tgz -C /usr/local/bin --strip-components=1 --no-same-owner --wildcards '*/etcd'
cat >/etc/systemd/system/etcd.service <<END
[Service]
Environment=ETCD_NAME=$(hostname) ETCD_DATA_DIR=/var/lib/etcd ETCD_INITIAL_CLUSTER=` + externalMembers + `
ExecStart=/usr/local/bin/etcd --listen-peer-urls https://%[1]s:2380 --initial-advertise-peer-urls https://%[1]s:2380 \
  --listen-client-urls https://%[1]s:2379,https://127.0.0.1:2379 --advertise-client-urls https://%[1]s:2379 \
  --client-cert-auth --trusted-ca-file /etc/etcd/ca.pem --cert-file /etc/etcd/etcd.pem --key-file /etc/etcd/etcd-key.pem \
  --peer-client-cert-auth --peer-trusted-ca-file /etc/etcd/ca.pem --peer-cert-file /etc/etcd/etcd.pem --peer-key-file /etc/etcd/etcd-key.pem
Restart=always
[Install]
WantedBy=multi-user.target
END
systemctl enable --now --quiet etcd.service`

func installExternalEtcd(t *testing.T, k *kubeadm) {
	t.Helper()
	const pki = "/etc/kubernetes/pki/"
	version := components.Default().Etcd
	k.installPackages(t, "huashan")
	k.load(t, "huashan", etcdImage(t, k.w))
	k.w.ssh(t, "huashan", "ctr -n k8s.io images tag registry.k8s.io/etcd:bench registry.k8s.io/etcd:"+version+"-0")
	k.w.ssh(t, "huashan", fmt.Sprintf(etcdPodScript, k.version, version))
	hand := func(from, host, to string) { k.write(t, host, to, k.w.ssh(t, "huashan", "cat "+pki+from)+"\n") }
	for host, address := range map[string]string{"songshan": "10.88.0.15", "taishan": "10.88.0.16"} {
		for from, to := range map[string]string{"ca.crt": "ca.pem", "server.crt": "etcd.pem", "server.key": "etcd-key.pem"} {
			hand("etcd/"+from, host, "/etc/etcd/"+to)
		}
		k.send(t, host, mirrored(k.w, "github.com/etcd-io/etcd/releases/download/v%s/etcd-v%[1]s-linux-amd64.tar.gz", version), "/root/etcd.tgz")
		k.w.ssh(t, host, fmt.Sprintf(etcdUnitScript, address))
	}
	for _, file := range []string{"etcd/ca.crt", "apiserver-etcd-client.crt", "apiserver-etcd-client.key"} {
		hand(file, "shaolin", pki+file)
	}
}

// kubeVIPStandIn has the mounts of kube-vip's manifest, and only sleeps. The lab can't build kube-vip.
const kubeVIPStandIn = `apiVersion: v1
kind: Pod
metadata: {name: kube-vip, namespace: kube-system}
spec:
  hostNetwork: true
  terminationGracePeriodSeconds: 1
  hostAliases: [{ip: 127.0.0.1, hostnames: [kubernetes]}]
  containers:
  - name: kube-vip
    image: kinstall.example/toolbox:1
    command: [sleep, "424242"]
    volumeMounts: [{name: kubeconfig, mountPath: /etc/kubernetes/admin.conf}]
  volumes: [{name: kubeconfig, hostPath: {path: /etc/kubernetes/super-admin.conf}}]
`

// TestImportExternalEtcd takes over a cluster whose endpoint is kube-vip's address, and whose etcd
// runs on hosts of its own: one member as a static pod, and two as units.
func TestImportExternalEtcd(t *testing.T) {
	partOf(t, "import")
	w := newWorld(t, "import-external", append(importMachines, "testdata/import-fourth.hcl", "testdata/import-fifth.hcl", "testdata/import-sixth.hcl")...)
	c := oneControlPlaneNode
	c.config, c.files = "controlPlaneEndpoint: 10.88.0.40:6443\n", map[string]string{"/etc/kubernetes/manifests/kube-vip.yaml": kubeVIPStandIn}
	c.etcd = `{external: {endpoints: ["https://10.88.0.14:2379", "https://10.88.0.15:2379", "https://10.88.0.16:2379"], caFile: /etc/kubernetes/pki/etcd/ca.crt,
  certFile: /etc/kubernetes/pki/apiserver-etcd-client.crt, keyFile: /etc/kubernetes/pki/apiserver-etcd-client.key}}`
	var k *kubeadm
	c.before = func(installer *kubeadm) {
		k = installer
		installExternalEtcd(t, k)
		k.load(t, "shaolin", filepath.Join(w.dir, toolboxFile))
		w.ssh(t, "shaolin", "ip address add 10.88.0.40/32 dev eth0")
	}
	m := newMigration(t, w, c)
	members := func(t *testing.T) (found []string) {
		for _, host := range []string{"huashan", "songshan", "taishan"} {
			found = append(found, m.ssh(t, host, `tr '\0' ' ' </proc/$(pidof etcd)/cmdline; systemctl is-enabled etcd.service 2>&1; ls /etc/etcd /var/lib/kinstall 2>&1; stat -c %U /var/lib/etcd/member`))
		}
		return found
	}
	mayHoldTheLease := func(t *testing.T, host string) {
		t.Helper()
		const root = "/proc/$(pgrep -f '^sleep 424242')/root"
		eventually(t, time.Minute, "kube-vip runs with kinstall's credentials on "+host, func() string {
			return m.ssh(t, host, "test -e "+root+"/etc/kubernetes/pki/controller-manager.crt || echo it does not")
		})
		k.send(t, host, k.binary("kubectl"), root+"/tmp/kubectl")
		m.ssh(t, host, "chmod 755 "+root+"/tmp/kubectl && chroot "+root+" /tmp/kubectl --kubeconfig /etc/kubernetes/admin.conf --server https://kubernetes:6443 -n kube-system auth can-i update lease/plndr-cp-lock")
	}
	before := members(t)
	tell(t, []chapter{
		{"takeover", func(t *testing.T) {
			m.importCluster(t)
			defer m.watchOnlyServer(t, longestPause)()
			m.takeOver(t)
			mayHoldTheLease(t, "shaolin")
		}},
		{"rollback", func(t *testing.T) {
			m.follow(t, "import -rollback")
			if diff := cmp.Diff(before, members(t)); diff != "" {
				t.Errorf("etcd differs after the rollback:\n%s", diff)
			}
			if got := m.ssh(t, "shaolin", "cat /etc/kubernetes/manifests/kube-vip.yaml"); got+"\n" != kubeVIPStandIn {
				t.Errorf("kube-vip's manifest after the rollback:\n%s", got)
			}
			m.intact(t)
		}},
		{"a second control-plane node", func(t *testing.T) {
			m.apply(t)
			m.follow(t, "import -finalize")
			m.edit(t, `["worker"]`, `["control-plane"]`) // emei is the first worker
			m.apply(t)
			mayHoldTheLease(t, "emei")
			m.settles(t, time.Minute, "with two control-plane nodes")
		}},
	})
}
