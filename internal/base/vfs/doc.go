// Package vfs is the small set of file operations that the durable parts of Locus need. The interface is small enough
// for a simulation to model it faithfully.
//
// # What it guarantees
//
// Two implementations answer alike (one conformance test runs against both):
//
//   - OS: real files. Sync is fdatasync on Linux, SyncDir an fsync of the directory, Preallocate fallocate.
//   - NewMemory: a deterministic file system in memory that knows what was synced and what was not. Memory.Crash
//     returns the disk as a machine might find it after a loss of power: an arbitrary part of the unsynced data is
//     lost, in units of 512 bytes, and directory changes without a SyncDir may be undone. Faults can be injected into
//     any operation, and bits flipped.
//
// A caller must follow these rules; the in-memory file system enforces them:
//
//	what                         is durable after
//	bytes written, file's size   File.Sync
//	a name created or removed    FS.SyncDir of its directory
//	a rename                     FS.SyncDir of the directory (of both, if they differ); atomic always
//
// After a failed Sync nothing is known about the bytes that it should have saved, and a later successful Sync does not
// change that (Linux marks the pages clean). A caller must treat a failed Sync as fatal.
//
// Reserve holds back space on a real disk, and releases it when the disk is full.
//
// # What it never does
//
// It buffers nothing, retries nothing, and has no working directory, permissions, links or times.
//
// Start reading at FS and File.
package vfs
