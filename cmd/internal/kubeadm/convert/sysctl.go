package convert

import (
	"strconv"
	"strings"
)

// inotifyLimits keeps the highest inotify limits that the nodes set at boot. A plan would otherwise
// refuse a limit that is lower than kinstall's default.
func (c *converter) inotifyLimits() {
	limits := map[string]string{}
	for _, n := range c.nodes {
		for key, value := range n.inotifyLimits() {
			highest, _ := strconv.Atoi(limits[key])
			if limit, _ := strconv.Atoi(value); limit > highest {
				limits[key] = value
			}
		}
	}
	c.tree.child("preparation", "").set("sysctls", limits)
}

func (n *node) inotifyLimits() map[string]string {
	limits := map[string]string{}
	for _, file := range n.glob("/etc/sysctl.d/*.conf") {
		content, _ := n.read(file)
		for line := range strings.Lines(string(content)) {
			key, value, _ := strings.Cut(line, "=")
			if key = strings.TrimSpace(key); key == "fs.inotify.max_user_instances" || key == "fs.inotify.max_user_watches" {
				limits[key] = strings.TrimSpace(value)
			}
		}
	}
	return limits
}
