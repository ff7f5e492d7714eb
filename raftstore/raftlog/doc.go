// Package raftlog is the write-ahead log of all Raft groups of one store. It holds entries, votes, terms and commit
// indexes, and everything else of a replica or a store that a crash must never take back.
//
// # What it guarantees
//
//   - A batch is one frame: after a crash it is there as a whole or not at all, for all its groups together.
//   - Everything that was appended before a successful Sync survives every crash.
//   - Reads return exactly what was appended. Damage to anything that is provably durable is a *CorruptionError with
//     file and offset, at Open or when an entry is read; nothing is skipped or repaired.
//   - Writes that contradict Raft are refused before anything is written (*InvariantError): gaps, replaced committed
//     entries, falling terms, second votes, truncation beyond the log.
//   - After a failed write or sync the log accepts no more writes (ErrFailed).
//
// # What it never does
//
// It starts no goroutine, reads no clock and draws no random numbers: on the in-memory file system (internal/base/vfs) the
// same calls leave the same bytes. It knows nothing about ranges, replicas or the content of entries. It does not
// compress.
//
// # Files
//
// The log is a sequence of segment files, numbered without gaps. Frames are appended to the newest; segments are
// dropped from the oldest on.
//
//	segment k                                      segment k+1
//	+--------+-------+-------+-------+-----------+ +--------+-------+-------+------+-----------
//	| header | state | batch | batch | (zeros)   | | header | state | batch | mark | zeros ...
//	+--------+-------+-------+-------+-----------+ +--------+-------+-------+------+-----------
//	            |        \ one frame per Append                |              \ MarkEnd: everything
//	            \ the state of all groups (without             \ the state      before is synced
//	              entries) and all store records                 after segment k
//
// Each segment begins with a state frame: a copy of everything except entries. So older segments can be dropped without
// keeping track of which one holds the newest vote of some idle group. The copy also lets recovery compare the state
// that it has rebuilt with the state that the writer had in memory. Entries are where they were appended, or where
// Compact has copied them.
//
// A segment gets its name only after the previous segment, and its own header and state frame, are durable. So after
// any crash only the end of the last segment can be in doubt.
//
// # Where a tail may be cut
//
// Every frame says up to which position the log was synced when the frame was written. A bad frame at offset x of the
// last segment is corruption if any intact frame behind it says "synced beyond x", or if the file SYNCED does.
// Otherwise it is taken for a torn tail, and is overwritten with zeros (rule E6). The newest frame has no frame behind
// it that could say that it was synced, so a store that is idle for a moment calls MarkEnd, as Open and Close do. A
// frame's checksum covers its segment's id and its offset, so old or misplaced bytes are never taken for a frame.
// Marks and SYNCED are both needed: one bad sector can erase the newest frames together with their mark, and a power
// loss can leave SYNCED outdated.
//
// # In memory
//
// For each group an index holds its state and one slot per entry (term, segment, offset, size). A cache, bounded in
// bytes, holds the newest entries of all groups. Reads that miss the cache read the file and check each entry's own
// checksum, which covers group, index and term.
//
// # Goroutines and locks
//
// One goroutine writes (Append, Sync, MarkEnd, Compact, Close). One read-write lock guards the index and the list of
// segments; it is never held during file I/O. Readers hold a reference to the segments that they read, so that a
// dropped segment stays open until they are done. No other lock is taken while it is held. With Compactor, another
// goroutine removes segments and reads the entries to be copied while the writer appends.
//
// Start reading at Log (raftlog.go), then log.go for writes, recover.go for opening, rules.go for the checks.
package raftlog
