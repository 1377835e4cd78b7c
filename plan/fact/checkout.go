package fact

import "time"

// Checkout describes the directory on the workstation that holds the inventory. The history of
// applies uses it to distinguish a deliberate revert from an outdated directory.
type Checkout struct {
	By        string    // "anna@laptop"
	Inventory string    // absolute path of the inventory file
	Edited    time.Time // when the inventory, or a file that it names, was last modified

	Commit    string          // git's HEAD; "" if git does not track the inventory
	Ancestors map[string]bool // the commits before Commit
	Modified  bool            // the inventory, or a file that it names, differs from Commit
}
