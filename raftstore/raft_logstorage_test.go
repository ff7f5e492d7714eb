package raftstore

import (
	"errors"
	"syscall"
	"testing"

	"github.com/locuskv/locus/internal/base/vfs"
)

// A failed read of the log stops the store with its error, as a failed write does. The Raft library reports such an
// error only by a panic.
func TestAFailedReadOfTheLogStopsTheStore(t *testing.T) {
	c := newTestCluster(t, 3)
	c.elect(testRange, 1)
	c.cut(3)
	for range 5 {
		c.ok(testRange, put("x", "1"))
	}
	n := c.node(1)
	n.crash(true)
	c.messages = nil
	c.must(n.tryStart()) // the restart empties the log's cache, so that entries are read from the file
	c.tick(40)
	c.awaitLeaseholder(testRange)
	c.tick(3)
	if c.leaseholder(testRange) != n {
		c.elect(testRange, 1)
	}
	n.files.FailNth(vfs.OpRead, 1, syscall.EIO)
	c.heal() // now the leader needs entries in the file for the third store
	for range 30 {
		if n.fatal == nil {
			c.tick(1)
		}
	}
	if !errors.Is(n.fatal, syscall.EIO) || !n.stopped() {
		t.Fatalf("the store stopped with %v", n.fatal)
	}
	c.tick(2)
}
