// Package topology describes ranges: their bounds, their replicas, and the epochs that order the copies of a
// description on different nodes.
//
// A Descriptor belongs to its range: it changes only by an entry of the range's own log. All others have copies that
// may be outdated. The Epoch says which of two copies is newer. Descriptors are shared freely and never modified: to
// change one, change a Clone.
//
// A change of replicas goes through a joint configuration, in which two sets of voters must both agree: the outgoing
// one (Voter and VoterOutgoing) and the incoming one (Voter and VoterIncoming). See section 4.3 of the dissertation on
// Raft (Ongaro, 2014). Learners are in neither.
//
// CheckTiling checks that several descriptors cover a span without gap or
// overlap, which is invariant I3.
//
// The package makes no decisions. placement decides what should change, and raftstore what may change.
//
// Start reading at Descriptor.
package topology
