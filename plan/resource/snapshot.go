package resource

// SnapshotContents describes the encryption keys, CAs and software versions that the data in an
// etcd backup depends on. It holds no secret. A field is empty if the backup lacks that
// information.
type SnapshotContents struct {
	// Keys lists, for each API resource, every encryption key that is needed to read its objects.
	// Unencrypted objects are listed with the identity key. A key's Fingerprint is "" if pki.dir
	// has no key of that name that decrypts the objects.
	Keys Keyring
	// CAs has the CA certificates that the cluster trusted, in PEM, by the name of the CA.
	CAs map[string][]byte
	// ServiceAccountKey is the SHA-256 of the file with the public service account key.
	ServiceAccountKey string
	// InvalidTokens lists, as sorted "NAMESPACE/NAME", the service account token Secrets
	// that were not signed with the current service account key.
	InvalidTokens []string
	// KubernetesVersion ("1.36.3") and EtcdVersion ("3.6.0") are the versions that wrote the data.
	KubernetesVersion, EtcdVersion string
	// Nodes lists the names of the Node objects, sorted.
	Nodes []string `json:",omitempty"`
}
