package e2e

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/kinstall/kinstall/e2e/components"
)

// localStorage checks that the local-path add-on keeps a pod's file on the node until the
// PersistentVolumeClaim is deleted.
func localStorage(t *testing.T, w *world) {
	const busybox = "docker.io/library/busybox:1.37.0"
	archive := filepath.Join(w.dir, "busybox.tar")
	image, err := tarball.ImageFromPath(filepath.Join(w.dir, toolboxFile), nil) // the toolbox image can replace the busybox image here
	if err != nil {
		t.Fatal(err)
	}
	if err := tarball.WriteToFile(archive, name.MustParseReference(busybox), image); err != nil {
		t.Fatal(err)
	}
	w.readyAddon(t, "local-path", map[string]string{components.LocalPath: w.imageArchive(components.LocalPath), busybox: archive}, func() {
		w.create(t, claimingPod)
		eventually(t, 2*time.Minute, "the pod's file is on its node", func() string {
			return w.ssh(t, "hengshan", "grep -qs hello /var/lib/local-path/*/file || echo it is not there")
		})
		w.mustKubectl(t, "delete", "--wait=false", "pod/writer", "persistentvolumeclaim/data")
		eventually(t, 2*time.Minute, "it goes with its claim", func() string {
			return w.ssh(t, "hengshan", "ls /var/lib/local-path")
		})
	})
}

const claimingPod = `apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Mi}}
---
apiVersion: v1
kind: Pod
metadata: {name: writer}
spec:
  terminationGracePeriodSeconds: 1
  nodeSelector: {kubernetes.io/hostname: hengshan}
  containers:
  - name: toolbox
    image: kinstall.example/toolbox:1
    imagePullPolicy: IfNotPresent
    command: [sh, -c, "echo hello >/data/file && sleep 1000000"]
    volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
`
