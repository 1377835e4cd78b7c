package resource

import "slices"

// ConfigTest identifies a program's command for validating its configuration on disk. Before a file
// with a ConfigTest replaces the old file, the program validates its whole configuration with the
// new file included. See File.Test.
type ConfigTest string

// The tests.
const (
	NoConfigTest   ConfigTest = ""
	NginxTest      ConfigTest = "nginx"
	KeepalivedTest ConfigTest = "keepalived"
	// HAProxyTest is for Debian's haproxy service, LocalHAProxyTest for the node-local instance.
	HAProxyTest      ConfigTest = "haproxy"
	LocalHAProxyTest ConfigTest = "haproxy-local"
)

// configTests maps each test to its command. A command must change nothing, and must exit with 0
// for a valid configuration. For an invalid configuration it must print the error. HAProxy
// therefore runs without -q, which would hide the error.
var configTests = map[ConfigTest][]string{
	NginxTest:      {"nginx", "-t", "-q"},
	KeepalivedTest: {"/usr/local/lib/kinstall/keepalived.sh", "test"},
	// Test the configuration files that the haproxy service loads. The user may add further files
	// to the service in /etc/default/haproxy.
	HAProxyTest:      {"haproxy", "-c", "-f", "/etc/haproxy/haproxy.cfg", "-f", "/etc/haproxy/kinstall.cfg"},
	LocalHAProxyTest: {"haproxy", "-c", "-f", "/etc/haproxy/kinstall-local.cfg"},
}

// Command returns the test's command and arguments, or nil for NoConfigTest.
func (t ConfigTest) Command() []string { return slices.Clone(configTests[t]) }
