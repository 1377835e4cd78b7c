package inventory

import (
	"fmt"
	"io"

	"github.com/hashicorp/hcl/v2"
	"k8s.io/apiserver/pkg/cel/environment"

	"github.com/kinstall/kinstall/plan/inventory/internal/access"
	"github.com/kinstall/kinstall/plan/inventory/internal/lock"
	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
	"github.com/kinstall/kinstall/plan/inventory/internal/upstream"
)

// This file exports the names that the internal packages define.

// These blocks control access to the API and its data.
//
//nolint:revive // the aliased types have the comments
type (
	Admission            = access.Admission
	PodSecurity          = access.PodSecurity
	AtRest               = access.AtRest
	Audit                = access.Audit
	Authentication       = access.Authentication
	OIDC                 = access.OIDC
	Authorization        = access.Authorization
	AuthorizationWebhook = access.AuthorizationWebhook
)

// Values of the encryption and authorization blocks.
const (
	ProviderSecretbox  = access.ProviderSecretbox
	ProviderAESCBC     = access.ProviderAESCBC
	ProviderKMS        = access.ProviderKMS
	ResourceSecrets    = access.ResourceSecrets
	ResourceConfigMaps = access.ResourceConfigMaps
	KMSDirectory       = access.KMSDirectory
	FailureNoOpinion   = access.FailureNoOpinion
	FailureDeny        = access.FailureDeny
)

// ExpressionEnvironment returns the CEL environment in which API servers of the given Kubernetes
// version compile expressions.
func ExpressionEnvironment(kubernetes string) *environment.EnvSet {
	return access.ExpressionEnvironment(kubernetes)
}

// Lock is the content of the lock file, NAME.lock.hcl.
type Lock = lock.Lock

// LockPath returns the path of an inventory's lock file: lab.lock.hcl for lab.hcl.
func LockPath(inventoryPath string) string { return lock.Path(inventoryPath) }

// Parts returns the other files of the inventory NAME.hcl, which are NAME.d/*.hcl, sorted by name.
func Parts(inventoryPath string) ([]string, error) { return schema.Parts(inventoryPath) }

// FormatLock returns a lock file's content.
func FormatLock(l Lock) []byte { return lock.Format(l) }

// The JSON form of diagnostics, and the value of hcl.Diagnostic.Extra.
//
//nolint:revive // the aliased types have the comments
type (
	JSONDiagnostic = problem.JSONDiagnostic
	JSONRange      = problem.JSONRange
	JSONPos        = problem.JSONPos
	Advice         = problem.Advice
)

// WriteDiagnostics prints each diagnostic with its position, underlined source line, detail and
// hint. files are the sources from Options.Files.
func WriteDiagnostics(w io.Writer, files map[string]*hcl.File, diags hcl.Diagnostics, width int, color bool) error {
	return problem.WriteDiagnostics(w, files, diags, width, color)
}

// JSONDiagnostics converts diagnostics to their machine-readable form.
func JSONDiagnostics(diags hcl.Diagnostics) []JSONDiagnostic { return problem.JSONDiagnostics(diags) }

// WriteDiagnosticsJSON writes {"format": 1, "diagnostics": […]}.
func WriteDiagnosticsJSON(w io.Writer, diags hcl.Diagnostics) error {
	return problem.WriteDiagnosticsJSON(w, diags)
}

// Hint returns a diagnostic's advice on how to fix the problem, or "" if there is none.
func Hint(diag *hcl.Diagnostic) string { return problem.Hint(diag) }

// Count returns the number of errors and warnings, including omitted ones.
func Count(diags hcl.Diagnostics) (errors, warnings int) { return problem.Count(diags) }

// EnvironmentPrefix is the prefix of environment variables that set inventory variables.
const EnvironmentPrefix = schema.EnvironmentPrefix

// ReadFile reads a local file, but stops just past the limit of 16 MiB, because the path could be an
// endless device such as /dev/zero.
func ReadFile(path string) ([]byte, error) { return schema.ReadFile(path) }

// EtcdBefore returns the oldest etcd version that can be upgraded to the given minor version.
func EtcdBefore(minor string) string { return upstream.EtcdBefore(minor) }

// SupportedMinors returns the Kubernetes minor versions that kinstall knows, newest first.
func SupportedMinors() []string { return upstream.SupportedMinors() }

// PatchOf returns a known release of a minor version such as "1.35", or "" if kinstall does not
// know that minor version.
func PatchOf(minor string) string { return upstream.PatchOf(minor) }

// IsVersion reports whether s is a version such as "1.37.3" or "1.38.0-rc.0".
func IsVersion(s string) bool { return upstream.IsVersion(s) }

// EtcdKeepsRoles reports whether a version of etcd fully enforces roles.
func EtcdKeepsRoles(version string) bool { return upstream.EtcdKeepsRoles(version) }

// MinorOf returns the minor version: "1.38" for both "1.38.3" and "1.38.0-rc.0".
func MinorOf(version string) string { return upstream.MinorOf(version) }

// MinorsBetween returns the difference between the minor numbers of two versions: 1 from 1.35.4 to
// 1.36.0, and -1 in reverse.
func MinorsBetween(from, to string) int { return upstream.MinorsBetween(from, to) }

// CompareVersions orders two versions, as cmp.Compare does.
func CompareVersions(a, b string) int { return upstream.CompareVersions(a, b) }

// SupportsEtcd reports whether a supported version of Kubernetes works with a version of etcd.
func SupportsEtcd(kubernetes, etcd string) bool { return upstream.EtcdFits(etcd, kubernetes) == nil }

// ReadWholeFile is like ReadFile, but refuses a file that is too large.
func ReadWholeFile(path string) ([]byte, error) {
	content, err := ReadFile(path)
	if len(content) > MaxSource {
		return nil, fmt.Errorf("%s is larger than %d MiB; split it, or install it from a package", path, MaxSource>>20)
	}
	return content, err
}

// MaxSource is the size limit of a file, in bytes. ReadFile returns one more byte of a larger file.
const MaxSource = schema.MaxSource
