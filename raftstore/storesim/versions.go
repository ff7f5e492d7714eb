package storesim

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// version is what one entry has written to one key.
type version struct {
	swept       hlc.Timestamp // when a sweep has deleted it; 0: none has
	ts, expires hlc.Timestamp
	value       string
	deleted     bool
}

// aliveAt says whether the version is a record that has not expired at a timestamp.
func (v version) aliveAt(t hlc.Timestamp) bool {
	return !v.deleted && (v.expires == 0 || v.expires > t)
}

// versions has the versions of all keys, oldest first, as the stores have applied them. Unlike the ledger it knows the
// writes of functions, and those whose outcome no client has learned.
type versions map[string][]version

// recordingEngine is an engine that adds the writes of entries to versions.
type recordingEngine struct {
	*engine.Memory
	to    versions
	stats *Stats
}

// Apply recognizes the batch of an entry by its last write, which is the range's applied state (docs/internals/format.md).
func (e recordingEngine) Apply(batches []engine.Batch) error {
	for _, b := range batches {
		if len(b.Ops) < 2 {
			continue
		}
		state := b.Ops[len(b.Ops)-1]
		if state.Delete || len(state.Key) != 10 || state.Key[0] != 'r' || state.Key[9] != 'a' {
			continue
		}
		applied, err := storefmt.DecodeApplied(state.Value)
		if err != nil {
			return err
		}
		for _, op := range b.Ops {
			if op.Key[0] == 'd' && applied.Swept {
				e.checkSwept(op, applied.TS)
			} else if op.Key[0] == 'd' {
				e.to.add(op, cmp.Or(commitOf(op, b.Ops), applied.TS))
			} else if isBundle(op) {
				e.stats.Bundles++
			}
		}
	}
	return e.Memory.Apply(batches)
}

// checkSwept checks that a write of a sweep deletes an expired record. It adds no version, so the checks of triggers,
// reads and watchers that don't ask for expiries fail if any of them notices the delete (rule C10).
func (e recordingEngine) checkSwept(op engine.Op, ts hlc.Timestamp) {
	if v := e.to.asOf(string(op.Key[1:]), ts); !op.Delete || v.deleted || v.aliveAt(ts) {
		panic(fmt.Sprintf("C10: the sweep at %s writes %q, whose version is %+v", ts, op.Key[1:], v))
	}
	list := e.to[string(op.Key[1:])]
	i, _ := findVersion(list, ts+1)
	if v := &list[i-1]; v.swept == 0 {
		v.swept = ts
	} else if v.swept != ts {
		panic(fmt.Sprintf("C10: %q is swept at %s and at %s", op.Key[1:], v.swept, ts))
	}
	e.stats.Swept++
}

// commitOf returns the timestamp that a write has of its own; 0 if it is a delete that has that of its entry, whose writes are all.
func commitOf(op engine.Op, all []engine.Op) hlc.Timestamp {
	if !op.Delete {
		value, _ := engine.ParseValue(op.Value) // add reports an error
		return value.Timestamp
	}
	name := keyrecord.EncodeKey(keyrecord.Exclusive, op.Key[1:], nil)
	for _, o := range all {
		if o.Key[0] == 'k' && bytes.Equal(o.Key[1:], name) && !o.Delete {
			r, _ := keyrecord.Decode(name, o.Value)
			return locks.DeletedAt(r)
		}
	}
	return 0
}

// asOf returns the version that a key has at a timestamp; the zero value if it has none yet.
func (vs versions) asOf(key string, ts hlc.Timestamp) version {
	if i, _ := findVersion(vs[key], ts+1); i > 0 {
		return vs[key][i-1]
	}
	return version{}
}

// add adds a write, unless another store has applied it before.
func (vs versions) add(op engine.Op, ts hlc.Timestamp) {
	list := vs[string(op.Key[1:])]
	i, known := findVersion(list, ts)
	if known {
		return
	}
	if i < len(list) {
		panic(fmt.Sprintf("I14: %q is written at %s after %s", op.Key[1:], ts, list[len(list)-1].ts))
	}
	v := version{ts: ts, deleted: op.Delete}
	if !op.Delete {
		value, err := engine.ParseValue(op.Value)
		if err != nil {
			panic(err) // the store has just encoded it
		}
		v.value, v.expires = string(value.Data), value.Expires
	}
	vs[string(op.Key[1:])] = append(list, v)
}

func findVersion(list []version, ts hlc.Timestamp) (int, bool) {
	return slices.BinarySearchFunc(list, ts, func(v version, ts hlc.Timestamp) int { return cmp.Compare(v.ts, ts) })
}

// agreeWith checks the versions against what the clients were told: each acknowledged write has a version of its own (rule A5).
func (vs versions) agreeWith(l *ledger, counter []byte) error {
	for _, sum := range slices.Sorted(maps.Keys(l.sums)) {
		at := l.sums[sum]
		if v := vs.asOf(string(counter), at); v.ts != at || Counter([]byte(v.value)) != sum {
			return fmt.Errorf("A5: the increment to %d, which was acknowledged at %s, is no change of the counter", sum, at)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(l.writes)) {
		for _, w := range l.writes[key] {
			if w.end == 0 {
				continue
			}
			i, found := findVersion(vs[key], w.at.ts)
			if !found || vs[key][i].deleted != w.deleted || !w.deleted && vs[key][i].value != w.value {
				return fmt.Errorf("no store has applied the write of %q to %q, which was acknowledged at %s", w.value, key, w.at.ts)
			}
		}
	}
	return nil
}

// selected is the filter of watchers. It selects about two values in three, whatever was in the key before.
func selected(key, value []byte) (bool, error) {
	sum := len(key)
	for _, b := range bytes.TrimRight(value, ".") {
		sum += int(b)
	}
	return sum%3 != 0, nil
}
