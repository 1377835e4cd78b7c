package inventory

import "testing"

// A kubelet with protectKernelDefaults does not start without its kernel settings, at any hardening
// level. The kubelet's flag overrides its configuration file.
func TestKubeletSysctls(t *testing.T) {
	setting := func(on bool) map[string]any { return map[string]any{"protectKernelDefaults": on} }
	flag := func(value string) map[string]string { return map[string]string{"protect-kernel-defaults": value} }
	for _, tt := range []struct {
		hardening string
		kubelet   Kubelet
		want      bool
	}{
		{HardeningCIS, Kubelet{}, true},
		{HardeningCIS, Kubelet{Settings: setting(false)}, false},
		{HardeningCIS, Kubelet{Args: flag("false")}, false},
		{HardeningCIS, Kubelet{Settings: setting(false), Args: flag("true")}, true},
		{HardeningBaseline, Kubelet{}, false},
		{HardeningBaseline, Kubelet{Settings: setting(true)}, true},
		{HardeningBaseline, Kubelet{Args: flag("true")}, true},
		{HardeningBaseline, Kubelet{Settings: setting(true), Args: flag("false")}, false},
	} {
		inv := Inventory{Cluster: Cluster{Hardening: tt.hardening}}
		if got := inv.KubeletSysctls(&tt.kubelet) != nil; got != tt.want {
			t.Errorf("%s, settings %v, args %v: has kernel settings: %t, want %t", tt.hardening, tt.kubelet.Settings, tt.kubelet.Args, got, tt.want)
		}
	}
}
