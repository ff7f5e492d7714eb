// Package procedure runs procedures: registered functions that are whole transactions.
//
// The leaseholder of a call's home key runs it on a goroutine of its own, so no sequencer waits for it. The transaction
// loop is that of package client, which reads, reserves busy keys, validates, and repeats a run after a conflict. This
// package replaces only the commit:
//
//	caller --call--> Runner --> client.DB.Transact --reads--> local ranges directly, and others over the network
//	                   |
//	                   +--commit with the result, under the caller's session--> the home range
//
// The runner keeps nothing between requests. A retry that finds no outcome runs the procedure again, possibly on
// another node and at the same time. The home's session table accepts only the first outcome (rules T24 and T25).
package procedure
