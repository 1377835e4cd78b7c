package component

import (
	"encoding/json"
	"math"
	"strconv"
	"strings"
	"time"

	kubeletconfig "k8s.io/kubelet/config/v1beta1"

	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

const (
	// shutdownPeriod is how long all pods together have to stop. Critical pods, including the static
	// pods, get the last criticalShutdownPeriod of it.
	shutdownPeriod         = 30 * time.Second
	criticalShutdownPeriod = 10 * time.Second

	// logindDropIn sets how long logind lets the kubelet delay a shutdown. The last file in
	// alphabetical order wins. The kubelet can write 99-kubelet.conf itself, but that file loses to
	// unattended-upgrades-logind-maxdelay.conf, and the kubelet then gives up on graceful shutdown.
	logindDropIn = "/etc/systemd/logind.conf.d/zz-kinstall.conf"

	// reloadLogind makes logind read logindDropIn before the kubelet starts. Otherwise the kubelet
	// would write its own file, which a reset would not remove. The command fails if logind is not
	// running; logind then reads the file when it starts.
	reloadLogind = "systemctl kill --signal=HUP systemd-logind.service 2>/dev/null || true\n"

	shutdownGate = "GracefulNodeShutdown"
)

// gracefulShutdown reports whether kinstall configures graceful node shutdown for a kubelet.
func (c *Compiler) gracefulShutdown(k *inventory.Kubelet) bool {
	setting := c.Inventory.Kubelet.GracefulShutdown
	return (setting == "on" || setting == "" && c.lock.GracefulShutdown) && !c.shutdownGateOff(k)
}

// shutdownGateOff reports whether the user has turned off the feature gate. A kubelet without the
// gate refuses to start if it has a grace period.
func (c *Compiler) shutdownGateOff(k *inventory.Kubelet) bool {
	for gate := range strings.SplitSeq(k.Args["feature-gates"], ",") {
		if name, value, _ := strings.Cut(gate, "="); strings.TrimSpace(name) == shutdownGate {
			on, _ := strconv.ParseBool(strings.TrimSpace(value))
			return !on
		}
	}
	gates, _ := k.Settings["featureGates"].(map[string]any)
	if on, set := gates[shutdownGate].(bool); set {
		return !on
	}
	return c.Inventory.Cluster.FeatureGates[shutdownGate] == "false"
}

// withShutdownPeriods returns the user's kubelet settings with the default grace periods. It adds
// none if the user has set a total or periods by priority, because the kubelet could reject the
// combination.
func (c *Compiler) withShutdownPeriods(k *inventory.Kubelet) map[string]any {
	_, total := k.Settings["shutdownGracePeriod"]
	_, byPriority := k.Settings["shutdownGracePeriodByPodPriority"]
	if total || byPriority || !c.gracefulShutdown(k) {
		return k.Settings
	}
	return inventory.Merged(map[string]any{
		"shutdownGracePeriod":             shutdownPeriod.String(),
		"shutdownGracePeriodCriticalPods": criticalShutdownPeriod.String(),
	}, k.Settings)
}

// shutdownDelay adds the logind drop-in that a host's grace period needs, and returns its step. It
// returns nil if the host needs none. The drop-in is not an input of the kubelet's unit, because
// the kubelet does not read it.
func (c *Compiler) shutdownDelay(h inventory.Host) []model.StepID {
	if !c.gracefulShutdown(h.Kubelet) {
		return nil
	}
	var config kubeletconfig.KubeletConfiguration
	_ = json.Unmarshal(Must(json.Marshal(c.withShutdownPeriods(h.Kubelet))), &config) // the inventory has validated the types
	seconds := math.Ceil(config.ShutdownGracePeriod.Seconds())
	for _, group := range config.ShutdownGracePeriodByPodPriority {
		seconds += float64(group.ShutdownGracePeriodSeconds)
	}
	if seconds <= 0 {
		return nil
	}
	// Never go below the default, which is also the delay that unattended-upgrades asks for.
	return model.IDOf(h.Name, c.file(h.Name, logindDropIn, map[string]any{"Seconds": int64(max(seconds, shutdownPeriod.Seconds()))}))
}
