// Package soak measures how a cluster behaves while its data grows and ages. It is the library behind "locus bench soak".
//
// Three nodes run as processes on loopback. One client takes them through these phases:
//
//	load       the first tenth of the records: JSON of 1 kB under random keys, through a BulkWriter
//	restart    each node in turn
//	load       the other records
//	function   a query over all records, whose answer is checked; it is repeated five times
//	overwrite  a share of the records
//	expire     new records with a time to live, at a fixed rate
//	delete     another share of the records
//	restart    each node in turn
//	function   the query again, and one that must find none of the expired records
//
// All the while a second client puts and gets one key of another keyspace. Records are derived from their numbers, so the
// benchmark's memory does not depend on the size of the data. Nodes are observed through their metrics, their logs and
// /proc, so the package needs Linux.
//
// Start reading at Run. A monitor makes the time series, and Report.summarize compares it with the targets.
package soak
