// Package replicacheck compares the replicas of ranges, and so finds damage that no checksum shows: a table that is
// gone, or a store that has applied an entry wrongly.
//
//	closed timestamp T1 -> digests of all voters -> equal? ------------------------------------+
//	                                                  | no                                     |
//	closed timestamp T2 -> digests, in parts -> the same voters differ? -> list the records -> tell the voters
//	                                                  | no                 (damage/)
//	                                              unchecked
//
// Leaseholders check their ranges periodically; docs/operations/replica-checks.md describes this for operators. A
// damaged replica stops serving (rule O12, package raftstore), and the placement driver replaces it (rules O13 to O15,
// package placement).
//
// # What it guarantees
//
// A range is called equal only if every voter has answered (rule O10). A replica is called damaged only if it differs from
// a majority of the voters at two timestamps. The verdict is about history, which is the same on all replicas that can
// show it, so it does not depend on a lease (rule O11). The records that differ are saved before the replica is told.
//
// # What it never does
//
// A Checker starts no goroutine and reads no clock of its own: it reaches stores through a Host, so the simulation
// runs the same code. It repairs nothing; that is for the placement driver. It writes to a range only to close a second
// timestamp after it has found a difference.
//
// Start at checker.go, which chooses the ranges. check.go takes the steps of one check, verdict.go judges the digests,
// and locate.go finds the records that differ. Package server/checker saves them in files.
//
// # Locks
//
// Checker.mu is a leaf lock. No method of the Host is called under it.
package replicacheck
