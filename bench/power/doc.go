// Command power mounts a file system in memory that drops on command everything that was not synced. So tests can
// simulate a loss of power. Killing a process is not enough for that, because the kernel keeps what the process wrote.
//
//	power [-names-by-directory] [-capacity BYTES] MOUNTPOINT
//
// It mounts directly with mount(2), without fusermount, so it needs root and /dev/fuse. It supports shared mappings. It
// prints one line when it has started, and then answers each line of its standard input with one line:
//
//	(start)            ok, or an error and the end
//	cut                only what was synced is left
//	cut SEED           and any part of the rest, drawn from the seed
//	freeze             the next cut is of this moment, whatever is written and synced until then
//	capacity BYTES     sets the size of the disk; writes beyond it fail with ENOSPC, and statfs reports it
//	fail-syncs         syncs fail with EIO, and later syncs don't write that data either
//	heal-syncs         they no longer do
//	(end of input)     it unmounts and ends
//
// A cut unmounts the file system and mounts it again, which drops the kernel's cache. It fails if a program still has a
// file open. Package disk defines what counts as synced. The pages of a shared mapping reach this process when the
// kernel writes them back: at a sync, or at the latest when the file system is unmounted. Then they are unsynced writes
// like any others.
//
// It is a separate module, so that building Locus requires no FUSE library. Package bench/cluster/clustertest starts it
// for whole nodes (bench/kill, TestPowerLoss), and the engine's model test starts it for Badger alone
// (raftstore/engine, TestBadgerPowerLoss).
package main
