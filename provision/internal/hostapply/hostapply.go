// Package hostapply has the functions that apply a resource using only its own host and the CAs.
// These functions don't depend on other steps, health checks or the Kubernetes API.
//
// Each function is named after the resource type that it applies, and returns the record to store
// in the host's state file. The Go files here have the same names as the files in package resource
// that declare these types. The table in provision/appliers.go registers the functions.
package hostapply
