package components

// clusterPieces returns the components of a basic cluster, with the slowest build first.
func clusterPieces(v Versions) []piece {
	packages := &debian{}
	return []piece{
		kubernetesPiece(v),
		coreDNSPiece(v, native),
		containerdPiece(v, native),
		etcdPiece(v),
		cniPiece(v, native),
		pausePiece(v, native),
		runcPiece(v, native, packages),
		toolboxPiece(native, packages),
	}
}

// workerPieces returns the components of a worker, with the slowest build first.
func workerPieces(v Versions, t target) []piece {
	packages := &debian{}
	return []piece{
		kubernetesPrograms(v, t, []string{"kubelet", "kube-proxy"}, nil),
		coreDNSPiece(v, t),
		containerdPiece(v, t),
		cniPiece(v, t),
		pausePiece(v, t),
		runcPiece(v, t, packages),
		toolboxPiece(t, packages),
	}
}
