package chart

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"errors"

	helm "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/release/common"
	release "helm.sh/helm/v4/pkg/release/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/kinstall/kinstall/plan/inventory"
)

// record is the Secret by which `helm list` and `helm get values` know a release. It has no
// time in it, which would be a change in every plan, and no objects, which are kinstall's to
// remove: `helm uninstall` takes nothing but the record.
func record(a *inventory.Addon, chart *helm.Chart, values map[string]any) (*unstructured.Unstructured, error) {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	err := json.NewEncoder(w).Encode(release.Release{
		Name: a.Name, Namespace: cmp.Or(a.Namespace, "default"), Version: 1, Chart: &helm.Chart{Metadata: chart.Metadata}, Config: values,
		Info: &release.Info{Status: common.StatusDeployed, Description: "Applied by kinstall: change it in the inventory"},
	})
	err = errors.Join(err, w.Close())
	encode := base64.StdEncoding.EncodeToString
	return &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "v1", "kind": "Secret", "type": "helm.sh/release.v1",
		"metadata": map[string]any{
			"name":   "sh.helm.release.v1." + a.Name + ".v1",
			"labels": map[string]any{"owner": "helm", "name": a.Name, "status": "deployed", "version": "1"},
		},
		"data": map[string]any{"release": encode([]byte(encode(packed.Bytes())))}, // once by Helm, once as in every Secret
	}}, err
}
