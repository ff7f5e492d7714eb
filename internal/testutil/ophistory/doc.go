// Package ophistory has the checks of histories that the simulation shares with the tests of real clusters, which reach
// them through bench/history.
//
//	[]Operation   ─▶ CheckRegisters   linearizable, by porcupine, key by key (reduce.go, search.go)
//	              └▶ CheckVersions    a timestamp names one version of a key
//	[]Transaction ─▶ CheckAppends     transactions on lists are strictly serializable (append.go, dependency.go)
//
// An operation of unknown outcome returns at Never: it may have taken effect at any time after its call, or not at all.
// A history that could not be decided within a number of steps is an error, like a wrong one.
//
// The tests of bench/history have the histories that each check must reject.
package ophistory
