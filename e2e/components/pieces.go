package components

// clusterPieces returns the components of a basic cluster, with the slowest build first.
func clusterPieces(v Versions) []piece {
	packages := &debian{}
	return []piece{
		kubernetesPiece(v),
		coreDNSPiece(v),
		containerdPiece(v),
		etcdPiece(v),
		cniPiece(v),
		pausePiece(v),
		runcPiece(v, packages),
		toolboxPiece(packages),
	}
}
