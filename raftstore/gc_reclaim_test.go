package raftstore

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
)

// reclaiming counts the calls of an engine's Reclaim.
type reclaiming struct {
	engine.Engine
	asked int
}

func (e *reclaiming) Reclaim() error {
	e.asked++
	return e.Engine.Reclaim()
}

// TestDeletedSpaceIsReclaimed: a store that has deleted much data and is idle reclaims the space, once, after the
// retention window has passed the deletions. For that it takes a checkpoint that nothing else would cause.
func TestDeletedSpaceIsReclaimed(t *testing.T) {
	var e *reclaiming
	c := newTestCluster(t, 1, func(o *Options) {
		e = &reclaiming{Engine: o.Engine}
		o.Engine = e
		o.ReclaimKeys = 50
		o.Retention = time.Minute
	})
	n := c.node(1)
	for i := range 60 {
		c.ok(testRange, put(fmt.Sprint("k", i), "v"))
	}
	for i := range 60 {
		c.ok(testRange, remove(fmt.Sprint("k", i)))
	}
	c.tick(400) // 40 s: idle, and within the window
	if e.asked != 0 {
		t.Fatal("space was reclaimed within the retention window")
	}
	c.tick(600)
	if e.asked != 1 {
		t.Fatalf("asked %d times", e.asked)
	}
	if dead, retained := n.reclaim.Advance(0); dead != 0 || retained != 0 {
		t.Fatalf("%d dead and %d retained bytes are left", dead, retained)
	}
	c.tick(1000)
	if e.asked != 1 {
		t.Fatalf("asked %d times, without new deletions", e.asked)
	}
	// A busy store compacts anyway.
	for i := range 60 {
		c.ok(testRange, put(fmt.Sprint("k", i), "v"))
		c.ok(testRange, remove(fmt.Sprint("k", i)))
	}
	big := string(make([]byte, 2*reclaimIdleBytes))
	for range 30 {
		c.ok(testRange, put("busy", big))
		c.tick(40)
	}
	if e.asked != 1 {
		t.Fatal("a busy store reclaimed")
	}
}

// rewriting is an engine of a given size that counts its rewrites. They are complete once there is room.
type rewriting struct {
	reclaiming
	size     int64
	room     bool
	complete int
}

func (e *rewriting) Size() int64 { return e.size }

func (e *rewriting) Rewrite() (bool, error) {
	if e.room {
		e.complete++
	}
	return e.room, e.Reclaim()
}

// TestARewriteNeedsAShareOfTheStore: deletions add up across restarts until they are a quarter of the store, or until the
// disk is nearly full.
func TestARewriteNeedsAShareOfTheStore(t *testing.T) {
	e, full := &rewriting{size: 4 * 200 * deletedKeyBytes, room: true}, false
	c := newTestCluster(t, 1, func(o *Options) {
		e.Engine = o.Engine
		o.Engine = e
		o.ReclaimKeys = 50
		o.Retention = time.Minute
		o.DiskNearlyFull = func() bool { return full }
	})
	deleteAndRestart := func(keys, rewrites int) {
		t.Helper()
		for i := range keys {
			c.ok(testRange, remove(fmt.Sprint("k", i)))
		}
		c.tick(400) // a checkpoint
		c.node(1).crash(false)
		c.node(1).start()
		c.tick(3000)
		if e.asked != rewrites {
			t.Fatalf("%d rewrites, want %d", e.asked, rewrites)
		}
	}
	deleteAndRestart(110, 0)
	deleteAndRestart(110, 1)
	deleteAndRestart(110, 1)
	full = true
	deleteAndRestart(0, 2)
}

// TestSpaceIsReclaimedOnAFullDisk: without room for fillers the store reclaims what it can, and tries again until there
// was room. If it waited for other writes to flush the memtables, it would wait for ever: on
// a full disk there are none.
func TestSpaceIsReclaimedOnAFullDisk(t *testing.T) {
	var e *rewriting
	c := newTestCluster(t, 1, func(o *Options) {
		e = &rewriting{reclaiming: reclaiming{Engine: o.Engine}}
		o.Engine = e
		o.ReclaimKeys = 50
		o.Retention = time.Minute
	})
	for i := range 60 {
		c.ok(testRange, put(fmt.Sprint("k", i), "v"))
	}
	for i := range 60 {
		c.ok(testRange, remove(fmt.Sprint("k", i)))
	}
	c.tick(2000)
	if e.asked < 2 {
		t.Fatalf("asked %d times without room", e.asked)
	}
	e.room = true
	c.tick(2000)
	if e.complete != 1 {
		t.Fatalf("%d rewrites with room", e.complete)
	}
	asked := e.asked
	c.tick(2000)
	if e.asked != asked {
		t.Fatal("reclaimed again without new deletions")
	}
}

// TestSpaceOfDeletedRecordsIsFreed: the space is also freed on disk, soon after the retention window has passed,
// although nothing else is written.
func TestSpaceOfDeletedRecordsIsFreed(t *testing.T) {
	if testing.Short() {
		t.Skip("fills several memtables")
	}
	dir := t.TempDir()
	e, err := engine.OpenBadger(engine.BadgerOptions{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	}()
	c := newTestCluster(t, 1, func(o *Options) {
		for seq := ids.Seq(1); seq <= o.Engine.MaxSeq(); seq++ { // copies the records of the first ranges
			b := engine.Batch{Seq: seq}
			it := o.Engine.NewIterator(engine.IterOptions{Seq: seq, Since: seq - 1})
			for ; it.Valid(); it.Next() {
				b.Ops = append(b.Ops, engine.Op{Key: bytes.Clone(it.Key()), Value: bytes.Clone(it.Value())})
			}
			it.Close()
			if err := e.Apply([]engine.Batch{b}); err != nil {
				t.Fatal(err)
			}
		}
		o.Engine, o.Retention = e, time.Minute
	})
	const records, size = 800, 100_000
	value := strings.Repeat("v", size)
	for i := range records {
		c.ok(testRange, put(fmt.Sprint("k", i), value))
	}
	for i := range records {
		c.ok(testRange, remove(fmt.Sprint("k", i)))
	}
	tables := func() (bytes int64) {
		names, err := filepath.Glob(filepath.Join(dir, "*.sst"))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if info, err := os.Stat(name); err == nil {
				bytes += info.Size()
			}
		}
		return bytes
	}
	began, waited := time.Now(), 0 // Badger's flush takes real time; the store waits for a number of ticks
	for tables() < records*size/2 {
		if time.Since(began) > 2*time.Minute {
			t.Fatalf("%d bytes in tables", tables())
		}
		time.Sleep(10 * time.Millisecond)
	}
	c.tick(500) // within the window
	if tables() < records*size/2 {
		t.Fatalf("%d bytes in tables within the window", tables())
	}
	began = time.Now()
	for ; tables() > records*size/4; c.tick(10) {
		if c.node(1).reclaim.running {
			if time.Since(began) > 2*time.Minute {
				t.Fatalf("%d bytes are still in tables", tables())
			}
		} else if waited += 10; waited > 2000 {
			t.Fatalf("nothing was reclaimed within %d ticks", waited)
		}
	}
	t.Logf("after the window, and %d ticks", waited)
}

func remove(k string) *locuspb.Request {
	r := put(k, "")
	r.GetWrite().Mutations[0].Delete = true
	return r
}
