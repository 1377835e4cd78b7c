package fact

// RestorePath is the file on each etcd member that holds a Restore, as JSON, until the restore has
// replaced all data and has ended the access that came back.
const RestorePath = "/var/lib/kinstall/restore.json"

// Restore is the record of a restore that has begun.
type Restore struct {
	By     string `json:"by"`
	Backup string `json:"backup"` // its path on that workstation
	SHA256 string `json:"sha256"` // of its snapshot
	// A resumed restore uses the same token and revision bump, which result in this cluster ID.
	Token     string `json:"token"`
	Bump      int64  `json:"bump"`
	ClusterID uint64 `json:"cluster_id,string"`
	// Unmanaged lists the objects and releases that kinstall once applied, and had left in the cluster
	// before the restore, and the kinds that could not be listed. It is nil if the API could not be read.
	Unmanaged []string `json:"unmanaged"`
	// Required is true if the members' earlier data must not be used either.
	Required bool `json:"required,omitempty"`
}
