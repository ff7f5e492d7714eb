// Package backup saves the data of a cluster, once or continuously, and restores it to the same or another cluster.
//
//	Create:   client.Scan ── partWriter ── codec ── storage (a directory or a bucket)
//	          (one range)    (16 MiB)      (zstd, seal)
//
//	Follow:   feedread ── entryWriter ── segment ── codec ── storage
//	          (all ranges, from the last segment up to now)
//
//	Restore:  storage ── codec ── Moment ── filler ── client.BulkWriter ── read back ── rename
//	                              (a backup's files, merged with the sorted entries of segments)
//
// A backup is a folder of the repository. Its files are written in this order:
//
//	<cluster id>/20261218T035700Z-7c1e09ab/plan           the timestamp, the keyspaces, and the parts: one for each range
//	                                      /data/…         records of one part
//	                                      /parts/…        the files of one part
//	                                      /functions/…    modules
//	                                      /manifest       all of it
//
// Guarantees: a backup counts only if it has a plan and a manifest. The manifest is written last and the plan deleted
// first, so one that is being made, or was interrupted, is never taken for a complete one. No process replaces a file of
// another, because names of files have a random number. What is read is checked: sizes, checksums, and that
// the records of each file lie where the manifest says.
//
// It never reads the files of nodes: the data comes through the client, with its user's rights. It keeps no secrets in
// names, errors or files.
//
// Full backups share no files. Sharing would save space, but deleting a backup would then require knowing all the
// others, including those in progress.
//
// A continuous backup reads in rounds. A round reads every range up to one timestamp, so each segment is a consistent
// cut, and a killed process needs no recovery. The price is a request to each range in each round. A restore sorts the
// changes, because replaying them would write a hot key many times.
//
// A restore fills a new keyspace and renames it. Clients never see partial data, and a paused restore cannot overwrite
// their later writes.
//
// docs/operations/backup.md describes the commands, and docs/internals/format.md the files. The rules stand in this
// package's source, at the functions that enforce them, and say what goes wrong without each.
//
// Start reading at Create and Restore, then manifest. For continuous backups, read segmentName, Follow and Moment.
package backup
