package fact

// KindDaemonSets queries the names of the DaemonSets in all namespaces. Query.Name is unused.
const KindDaemonSets Kind = "daemonsets"

// DaemonSets returns the names of the cluster's DaemonSets.
func (s Set) DaemonSets() ([]string, error) { return get[[]string](s.answers, KindDaemonSets, "") }
