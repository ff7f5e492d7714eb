package server

import (
	"github.com/locuskv/locus/internal/vfs"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// raftLogOptions returns the options of the node's Raft log.
func (n *Node) raftLogOptions(reserve *vfs.Reserve) raftlog.Options {
	return raftlog.Options{
		FS:          reserve.FS(n.dir.fs, engine.ReservedBytes(n.o.MemTableBytes)),
		Dir:         n.dir.file(logDir),
		SegmentSize: n.logSegment(),
		Logger:      n.log,
	}
}

// engineOptions returns the options of the node's engine.
func (n *Node) engineOptions(reserve *vfs.Reserve) engine.BadgerOptions {
	return engine.BadgerOptions{
		Dir:           n.dir.file(engineDir),
		MemTableBytes: n.o.MemTableBytes,
		Reserve:       reserve,
		Logger:        n.log,
	}
}
