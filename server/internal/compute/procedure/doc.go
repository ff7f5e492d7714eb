// Package procedure runs procedures: registered functions that are whole transactions.
//
// The leaseholder of a call's home key first tries to run it as one command in that range's sequencer (home.go, rules T28
// and T29). A call that leaves the range runs on a goroutine of its own, so no sequencer waits for it. Its transaction
// loop is that of package client, which reads, reserves busy keys, validates, and repeats a run after a conflict. This
// package replaces only the commit:
//
//	caller --call--> Runner --> client.DB.Transact --reads--> local ranges directly, and others over the network
//	                   |
//	                   +--commit with the result, under the caller's session--> the home range
//
// The runner keeps no outcomes. A retry that finds none in the home runs the procedure again, possibly on another node
// and at the same time. The home's session table accepts only the first outcome (rules T24 and T25).
//
// A call for a task, a trigger or a job has no session. It commits together with the step that ends its work
// (background.go, rule T33).
package procedure
