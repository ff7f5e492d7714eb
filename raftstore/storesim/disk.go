package storesim

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"syscall"
	"time"

	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// diskFaults are the faults that were injected into a node's disk.
type diskFaults struct {
	// armed says that an operation was set to fail.
	armed bool
	// flipped is the log segment in which a bit was flipped; "": none.
	flipped string
	// snapshot is the file of a received snapshot in which a bit was flipped since the store started, and snapshotAt
	// the offset; "": none.
	snapshot   string
	snapshotAt int64
}

// heal ends the faults of a node, except for damage to its files.
func (n *Node) heal() {
	n.slow = 0
	if n.jumped {
		n.jumped = false
		n.clock.Discipline(n.c.Faults.Skew)
	}
	n.files.ClearFaults()
	n.eng.FailNext(engine.FaultApply, nil)
	n.eng.FailNext(engine.FaultSync, nil)
	if n.Up() && n.proc.Paused() {
		n.proc.Resume()
	}
}

// crashInWrite lets the store crash just after its next write to the log, before the sync. At this moment any answer
// that was sent too early becomes visible as a loss. The crash only happens if the callback still returns true then.
// The callback after is called after the crash.
func (n *Node) crashInWrite(still func() bool, after func()) {
	w := n.c.W
	proc := n.proc
	written := false
	n.files.SetHook(func(op vfs.Op, name string) error {
		if op == vfs.OpWrite && strings.HasPrefix(name, logDir) && path.Base(name) != "SYNCED" && !written {
			written = true
			proc.After(w.Between(0, time.Millisecond), "crash in a write", func() {
				if still() {
					n.c.Stats.TornWrites++
					n.Crash()
					after()
				}
			})
		}
		return nil
	})
}

// failDisk lets one of the next operations on the node's disk fail. The store must stop, or continue without the file
// if it can.
func (n *Node) failDisk() {
	w := n.c.W
	err := []error{syscall.EIO, syscall.ENOSPC}[w.Rand.IntN(2)]
	n.disk.armed = true
	switch w.Rand.IntN(8) {
	case 0:
		n.eng.FailAfter(engine.FaultApply, w.Rand.IntN(20), err)
	case 1:
		n.eng.FailAfter(engine.FaultSync, 0, err)
	case 2, 3:
		n.files.FailNth(vfs.OpSync, 1+w.Rand.IntN(10), syscall.EIO)
	case 4:
		op := []vfs.Op{vfs.OpCreate, vfs.OpRename, vfs.OpSyncDir, vfs.OpTruncate, vfs.OpRemove}[w.Rand.IntN(5)]
		n.files.FailNth(op, 1, err)
	case 5:
		n.files.FailNth(vfs.OpRead, 1, syscall.EIO)
	default:
		n.files.FailNth(vfs.OpWrite, 1+w.Rand.IntN(20), err)
	}
}

// diskFailed says whether an error is one of those that failDisk injects.
func diskFailed(err error) bool { return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.ENOSPC) }

// damaged says whether an error reports damage that was injected into the node, at the right place. lasting says
// whether the damage is still there after a restart.
func (n *Node) damaged(err error) (found, lasting bool) {
	var segment *raftlog.CorruptionError
	var snapshot *raftstore.CorruptSnapshotError
	switch {
	case errors.As(err, &segment):
		return n.disk.flipped != "" && segment.File != "", true
	case errors.As(err, &snapshot): // the error has the offset of the chunk
		return n.disk.snapshot != "" && snapshot.File == n.disk.snapshot && snapshot.Offset <= n.disk.snapshotAt, false
	}
	return false, false
}

// flip flips a bit in a log segment that is not written to any more. It only changes bytes that are not zero, because
// zeros between and behind records have no meaning. It returns false if there is no such segment.
func (n *Node) flip() (bool, error) {
	seen := n.files.Clone() // without the injected errors, which are meant for the store
	names, err := seen.List(logDir)
	if err != nil {
		return false, err
	}
	var segments []string // ascending; the last one is being written
	for _, name := range names {
		if strings.HasSuffix(name, ".log") {
			segments = append(segments, path.Join(logDir, name))
		}
	}
	if len(segments) < 2 {
		return false, nil
	}
	file := segments[n.c.W.Rand.IntN(len(segments)-1)]
	at, err := n.flipIn(seen, file)
	if err != nil || at < 0 {
		return false, err
	}
	n.disk.flipped = file
	n.c.Stats.BitFlips++
	return true, nil
}

// flipIn flips a bit in a random byte of a file that is not zero, and returns its offset, or -1 if there is none. It
// reads the file in a copy of the disk, seen.
func (n *Node) flipIn(seen *vfs.Memory, file string) (at int64, err error) {
	content, err := vfs.ReadFile(seen, file)
	if err != nil || len(content) == 0 {
		return -1, err
	}
	w := n.c.W
	for range 1000 {
		i := w.Rand.IntN(len(content))
		if content[i] == 0 {
			continue
		}
		n.c.logger.Info("bit flipped", "store", n.ID, "file", file, "offset", i)
		return int64(i), n.files.FlipBit(file, int64(i), uint(w.Rand.IntN(8)))
	}
	return -1, nil
}

// damageSnapshot flips a bit in the file of a snapshot that was just received, at once or a moment later, when the
// store may have read half of it. If the store reads the damaged part, it must stop and get another snapshot after the
// restart, which deletes such files.
func (n *Node) damageSnapshot(id []byte) {
	w := n.c.W
	if w.Chance(0.5) {
		n.flipSnapshot(id)
		return
	}
	n.proc.After(w.Between(0, 10*time.Millisecond), "bit flip", func() { n.flipSnapshot(id) })
}

func (n *Node) flipSnapshot(id []byte) {
	if n.disk.snapshot != "" {
		if _, err := n.files.Stat(n.disk.snapshot); err == nil {
			return // only one damaged file at a time, so that an error can be assigned to it
		}
	}
	seen := n.files.Clone()
	names, err := seen.List(snapshotDir)
	if err != nil {
		n.c.violate(err)
		return
	}
	for _, name := range names {
		if !strings.Contains(name, hex.EncodeToString(id)) {
			continue
		}
		file := path.Join(snapshotDir, name)
		at, err := n.flipIn(seen, file)
		switch {
		case err != nil:
			n.c.violate(err)
		case at >= 0:
			n.disk.snapshot, n.disk.snapshotAt = file, at
			n.c.Stats.SnapshotFlips++
		}
	}
}

// flipped says whether the damaged log segment still exists.
func (n *Node) flipped() bool {
	if n.disk.flipped == "" {
		return false
	}
	_, err := n.files.Stat(n.disk.flipped)
	if errors.Is(err, fs.ErrNotExist) {
		n.disk.flipped = ""
		return false
	}
	return true
}

// checkStart returns an error if a start succeeded with a damaged log, or failed without a reason.
func (n *Node) checkStart(err error) error {
	switch {
	case err == nil && n.flipped():
		return fmt.Errorf("store %s opened although a bit of %s was flipped", n.ID, n.disk.flipped)
	case err == nil:
		return nil
	}
	return n.checkEnd(err)
}

// checkEnd returns nil if an injected fault explains why a store stopped, else an error.
func (n *Node) checkEnd(err error) error {
	if found, _ := n.damaged(err); found {
		return nil
	}
	if diskFailed(err) && n.disk.armed {
		return nil
	}
	return fmt.Errorf("store %s stopped: %w", n.ID, err)
}
