// Package operate contains tests of what operators do to a cluster of five real processes while clients work: a rolling
// restart, a drain, and the decommission of a live and of a killed node. No request may fail, and every acknowledged write
// must be there afterwards. A second test checks that the cluster spreads a hot spot that moves.
//
//	go test -tags integration ./bench/operate -v   # a small version, without the hot spot
//	LOCUS_SOAK=1 go test -tags integration ./bench/operate -run TestOperations -timeout 30m -v   # more of everything
//	LOCUS_SOAK=1 go test -tags integration ./bench/operate -run TestHotSpot -timeout 30m -v      # about six minutes
//
// Start reading at TestOperations.
package operate
