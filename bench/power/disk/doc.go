// Package disk is a file system in memory that simulates a loss of power.
//
// Every file and directory has two states: the one that programs see, and the durable one. A sync copies the first
// state to the second. Cut drops the first state, except for a random part if it is asked to keep one.
//
// What becomes durable, and what a cut may keep in addition:
//
//	content    Sync of the file; a cut keeps or loses each page apart, and tears some into sectors of 512 bytes
//	size       Sync of the file; a cut keeps the old one or the new one
//	names      all creations, removals and renames are one journal, in order. Sync of a directory makes it durable up
//	           to the last change of that directory; Sync of a file up to the last one that names it, Datasync up
//	           to its creation, because a new file's inode is in the journal beside its name.
//	           A cut keeps some more of it, from the beginning on, and never a later change without an earlier one
//
// ext4, XFS and Btrfs treat names like this journal, as far as Locus and Badger rely on it. With Names set to
// InDirectoriesOnly, the sync of a file does not affect the journal, which is the minimum that POSIX guarantees.
//
// The disk can be full: writes and allocations beyond its capacity fail with ENOSPC, but existing pages can be
// overwritten. Its syncs can be made to fail with EIO (FailSyncs).
//
// It does not model disks that acknowledge a sync without making it, failing reads, the space of names and of old
// versions of pages, and corrupted bits.
//
// It allocates space for mapped pages at writeback, whereas a full ext4 or XFS sends SIGBUS when the page is touched.
// TestFilledByOthers covers this on a real file system.
//
// TestBadgerPowerLoss would not notice if engine.Sync covered only the active memtable's log, because a rotated log is
// flushed within milliseconds.
package disk
