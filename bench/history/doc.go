// Package history records what clients of a cluster did and were told, and checks it.
//
//	Recorder ─▶ []Operation ─▶ CheckRegisters   linearizable, by porcupine, key by key
//	                        └▶ CheckValues      what is read was written, at the time it says
//	            []Event     ─▶ CheckOrder       timestamps respect real time and causality
//	            []Addition  ─▶ CheckCounter     results of a counter are one chain, in real-time order
//	         []Transaction  ─▶ CheckAppends     transactions on lists are strictly serializable
//
// An operation of unknown outcome returns at infinity: it may have taken effect at any time after its call, or never.
// Its client continues under a new number, because a process of the model has one operation at a time.
//
// A history that could not be decided within a number of steps is an error, like a wrong one. Each checker has a test
// with histories that it must reject, because a checker that never fails proves nothing.
//
// The checks that the simulation uses too are implemented in internal/testutil/ophistory. Their types are aliases of its types.
package history
