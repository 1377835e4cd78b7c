package resource

// SnapshotContents describes the keys and versions that the data in a backup depends on. It holds
// no secret. A field is empty if the backup lacks that information.
type SnapshotContents struct {
	// Keys lists, by resource, every key that is needed to read the objects. That includes the
	// identity key for unencrypted objects. A key's Fingerprint is "" if the objects can't be
	// decrypted with the key of that name in pki.dir.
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
}
