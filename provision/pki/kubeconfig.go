package pki

import (
	api "k8s.io/client-go/tools/clientcmd/api/v1"
	"sigs.k8s.io/yaml"
)

// Kubeconfig returns a kubeconfig with embedded credentials. It includes the private key, so treat
// it as a secret. server is a URL, and namespace may be "".
//
// If user is "", the context is named CLUSTER and the user CLUSTER-admin. Otherwise both are named
// CLUSTER-USER. These names allow merging the files of several clusters.
func Kubeconfig(clusterName, server, user, namespace string, caPEM, certPEM, keyPEM []byte) []byte {
	context, login := clusterName, clusterName+"-admin"
	if user != "" {
		context, login = clusterName+"-"+user, clusterName+"-"+user
	}
	config := api.Config{
		Kind:           "Config",
		APIVersion:     "v1",
		Clusters:       []api.NamedCluster{{Name: clusterName, Cluster: api.Cluster{Server: server, CertificateAuthorityData: caPEM}}},
		AuthInfos:      []api.NamedAuthInfo{{Name: login, AuthInfo: api.AuthInfo{ClientCertificateData: certPEM, ClientKeyData: keyPEM}}},
		Contexts:       []api.NamedContext{{Name: context, Context: api.Context{Cluster: clusterName, AuthInfo: login, Namespace: namespace}}},
		CurrentContext: context,
	}
	data, err := yaml.Marshal(config)
	if err != nil {
		panic("pki: a kubeconfig of strings and bytes can't be encoded") // err might quote the key
	}
	return data
}
