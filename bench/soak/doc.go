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
// The report's figures are measured in these ways:
//
//   - Write amplification uses the lower of /proc/PID/io and a third of the block device's counter. The first can count a
//     whole folio of the page cache for a small write, and the second includes other processes.
//   - Disk use has levelled off if its peak in the last quarter of the expire phase exceeds that in the third by at most 10%
//     of the bytes written in a quarter. The phase must last twice the sum of the time to live and the retention window.
//   - Memory is the highest RssAnon of any node, and a restart lasts from the start of a node's process until it serves.
//
// Start reading at Run. A monitor makes the time series, and Report.summarize compares it with the targets.
package soak
