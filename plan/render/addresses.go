package render

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
)

// Addresses prints the address plan as a table: host, address, pod subnet, bridge address and
// number of routes. Dual-stack clusters get additional IPv6 columns. A missing value is shown as
// "-".
func Addresses(w io.Writer, doc Document) error {
	dual := slices.ContainsFunc(doc.Addresses, func(a plan.AddressRow) bool { return a.AddressV6+a.PodSubnetV6 != "" })
	rows := [][]string{{"HOST", "ADDRESS", "POD SUBNET", "BRIDGE", "ROUTES"}}
	if dual {
		rows[0] = append(rows[0], "IPV6 ADDRESS", "IPV6 POD SUBNET", "IPV6 BRIDGE")
	}
	for _, a := range doc.Addresses {
		row := []string{a.Host, a.Address, a.PodSubnet, a.Bridge, fmt.Sprint(a.Routes)}
		if dual {
			row = append(row, a.AddressV6, a.PodSubnetV6, a.BridgeV6)
		}
		for i := range row {
			if row[i] == "" {
				row[i] = "-"
			}
			row[i] = Clean(row[i])
		}
		rows = append(rows, row)
	}
	widths := make([]int, len(rows[0]))
	for _, row := range rows {
		for i, cell := range row {
			widths[i] = max(widths[i], columns(cell))
		}
	}
	var b strings.Builder
	for _, row := range rows {
		var line strings.Builder
		for i, cell := range row {
			line.WriteString(cell + spaces(widths[i]-columns(cell)+2))
		}
		b.WriteString(strings.TrimRight(line.String(), " ") + "\n")
	}
	_, err := io.WriteString(w, b.String())
	return err
}
