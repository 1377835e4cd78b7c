package pki

import (
	"maps"
	"slices"

	api "k8s.io/client-go/tools/clientcmd/api/v1"
	"sigs.k8s.io/yaml"
)

// Kubeconfig returns a kubeconfig with embedded credentials. It includes the private key, so treat
// it as a secret. server is a URL, and namespace may be "".
//
// If user is "", the context is named CLUSTER and the kubeconfig's user is named CLUSTER-admin.
// Otherwise both are named CLUSTER-USER. The names include the cluster, so the files of several
// clusters can be merged without conflicts.
func Kubeconfig(clusterName, server, user, namespace string, caPEM, certPEM, keyPEM []byte) []byte {
	return KubeconfigWithNodes(clusterName, server, nil, user, namespace, caPEM, certPEM, keyPEM)
}

// KubeconfigWithNodes is like Kubeconfig, but adds a context CONTEXT@NODE for each entry of nodes,
// which maps a node's name to the URL of its API server.
func KubeconfigWithNodes(clusterName, server string, nodes map[string]string, user, namespace string, caPEM, certPEM, keyPEM []byte) []byte {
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
	for _, node := range slices.Sorted(maps.Keys(nodes)) {
		cluster := clusterName + "@" + node
		config.Clusters = append(config.Clusters, api.NamedCluster{Name: cluster, Cluster: api.Cluster{Server: nodes[node], CertificateAuthorityData: caPEM}})
		config.Contexts = append(config.Contexts, api.NamedContext{Name: context + "@" + node, Context: api.Context{Cluster: cluster, AuthInfo: login, Namespace: namespace}})
	}
	data, err := yaml.Marshal(config)
	if err != nil {
		panic("pki: a kubeconfig of strings and bytes can't be encoded") // err might quote the key
	}
	return data
}
