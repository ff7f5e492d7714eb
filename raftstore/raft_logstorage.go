package raftstore

import (
	"errors"
	"fmt"
	"strings"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/raftlog"
)

type trackerProgress = tracker.Progress

const progressSnapshot = tracker.StateSnapshot

// groupStorage is raft.Storage over one group of the store's log.
type groupStorage struct {
	r   *Replica
	log raftlog.Log
}

// InitialState returns the hard state in the log, and the configuration that the engine has applied.
//
// Rule E3: The commit index is at least the applied index.
// This is enforced at startup. In addition, every log frame that appends entries repeats the commit index.
//
// Without it: etcd raft panics because the applied index exceeds the commit index. Or a node campaigns with a
// configuration that is two changes old.
//
// Tests: TestE3TheCommitIndexIsAtLeastWhatWasApplied, TestE3FramesRepeatTheCommitIndex.
func (g *groupStorage) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	st, _ := g.log.Group(g.r.id)
	s := g.r.snapshot()
	hs := &raftpb.HardState{Term: st.HardState.Term, Vote: st.HardState.Vote, Commit: st.HardState.Commit}
	// If the log holds the child of a split that recovery has undone, the split was committed, too.
	if known := uint64(max(s.applied.Index, g.r.store.replaying(g.r.id))); hs.GetCommit() < known {
		hs.Commit = new(known)
	}
	return hs, confState(s.desc), nil
}

// failedRead is an error of the log that the Raft library does not handle, or that the log lacks what it had. The library
// panics with the error in the middle of a step. Replica.stopOnFailedRead recovers from that.
type failedRead struct{ error }

func (e failedRead) Unwrap() error { return e.error }

// readError returns an error of the log for the Raft library.
func readError(err error) error {
	if err == nil || errors.Is(err, raft.ErrCompacted) || errors.Is(err, raft.ErrUnavailable) {
		return err
	}
	return failedRead{err}
}

func (g *groupStorage) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	entries, err := g.log.Entries(g.r.id, ids.Index(lo), ids.Index(hi), maxSize)
	return entries, readError(err)
}

func (g *groupStorage) Term(i uint64) (uint64, error) {
	t, err := g.log.Term(g.r.id, ids.Index(i))
	return uint64(t), readError(err)
}

func (g *groupStorage) LastIndex() (uint64, error) {
	_, last := g.log.Bounds(g.r.id)
	return uint64(last), nil
}

func (g *groupStorage) FirstIndex() (uint64, error) {
	before, _ := g.log.Bounds(g.r.id)
	return uint64(before) + 1, nil
}

// Snapshot pins the applied state for a follower that needs entries which the log has dropped. The snapshot that Raft
// sends only contains the id of the pin. The data is sent in a stream of its own (snapshot.go).
func (g *groupStorage) Snapshot() (*raftpb.Snapshot, error) {
	return g.r.pinSnapshot()
}

// raftLogger writes the errors of the Raft library to the store's log, its warnings at debug level, and drops the rest.
// Where the library calls Fatal or Panic an invariant is broken, so both panic.
type raftLogger struct{ r *Replica }

func (l raftLogger) log(level func(string, ...any), msg string) { level(msg, "range", l.r.id) }

func (l raftLogger) Debug(v ...any)            {}
func (l raftLogger) Debugf(string, ...any)     {}
func (l raftLogger) Info(v ...any)             {}
func (l raftLogger) Infof(f string, v ...any)  {}
func (l raftLogger) Error(v ...any)            { l.log(l.r.store.logger.Error, fmt.Sprint(v...)) }
func (l raftLogger) Errorf(f string, v ...any) { l.log(l.r.store.logger.Error, fmt.Sprintf(f, v...)) }
func (l raftLogger) Warning(v ...any)          { l.log(l.r.store.logger.Debug, fmt.Sprint(v...)) }
func (l raftLogger) Warningf(f string, v ...any) {
	l.log(l.r.store.logger.Debug, fmt.Sprintf(f, v...))
}
func (l raftLogger) Fatal(v ...any) {
	panic(fmt.Sprintf("raftstore: range %s: %s", l.r.id, fmt.Sprint(v...)))
}
func (l raftLogger) Fatalf(f string, v ...any) { l.Fatal(fmt.Sprintf(f, v...)) }
func (l raftLogger) Panic(v ...any)            { l.Fatal(v...) }
func (l raftLogger) Panicf(f string, v ...any) {
	if strings.HasPrefix(f, "tocommit(") {
		panic(failedRead{fmt.Errorf("range %s: %w", l.r.id, errOlderCopy)})
	}
	l.Fatal(fmt.Sprintf(f, v...))
}

var _ raft.Storage = (*groupStorage)(nil)
