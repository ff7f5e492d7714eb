// Package hometx is the transaction of a procedure that runs in the sequencer of its home range.
//
// It handles only accesses that succeed. For anything else it returns raftstore.ErrLeftHome, so that the run is dropped
// and the client's transaction loop runs the procedure again. The limits and error messages of transactions therefore
// have one implementation, in package client.
package hometx

import (
	"bytes"

	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/message"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/txn"
)

// MaxBytes bounds what a run reads and writes. Each access counts with its key, its value and accessBytes, so a run
// stays below the limits of a transaction: 20,000 reads, 2 MiB of read keys and 2 MiB of writes.
const (
	MaxBytes    = 1 << 20
	accessBytes = 160
)

// Tx implements txn.Tx. It is not safe for concurrent use, and the caller must end the run at its first error.
//
// Rule T29: A procedure's outcome does not depend on where it runs.
// A run at home is dropped at an access outside the range, at an invalid argument or sum, at a limit that is below all
// those of the transaction loop, and when it exhausts the fuel or time of a call on a key. The loop then decides. Only
// a result, or an error of a run whose accesses have all succeeded or were denied by its manifest, is an outcome.
//
// Without it: a guest that needs more fuel than a call on a key succeeds or fails depending on the bounds of its range.
//
// Also enforced in server/internal/procedure/home.go (Run).
//
// Tests: TestT29….
type Tx struct {
	home     *raftstore.Home
	keyspace string
	layout   keys.Layout
	left     int // of MaxBytes
	// own has the last write of each key. The map at has the position in own of each user key.
	own []record
	at  map[string]int
	// scratch holds the global key of the current access.
	scratch []byte
}

// record has a user key. Its value is nil if the key is deleted.
type record = txn.Record

var _ txn.Tx = (*Tx)(nil)

// New returns a transaction on a range, which belongs to a keyspace with this name and layout.
func New(home *raftstore.Home, keyspace string, layout keys.Layout) *Tx {
	return &Tx{home: home, keyspace: keyspace, layout: layout, left: MaxBytes}
}

// Get implements txn.Tx.
func (t *Tx) Get(keyspace string, key []byte) (value []byte, found bool, err error) {
	global, err := t.encode(keyspace, key)
	if err != nil {
		return nil, false, err
	}
	if i, written := t.at[string(key)]; written {
		value = bytes.Clone(t.own[i].Value)
	} else if value, found, err = t.home.Get(global); err != nil {
		return nil, false, err
	} else if found && value == nil {
		value = []byte{}
	}
	return value, value != nil, t.charge(key, value)
}

// GetForUpdate implements txn.Tx. It stops a run that has to wait for the key before more of its work is wasted.
func (t *Tx) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	global, err := t.encode(keyspace, key)
	if err == nil {
		err = t.home.Claim(global)
	}
	if err != nil {
		return nil, false, err
	}
	return t.Get(keyspace, key)
}

// GetMany implements txn.Tx.
func (t *Tx) GetMany(wanted ...txn.Key) (values [][]byte, err error) {
	values = make([][]byte, len(wanted))
	for i, k := range wanted {
		if values[i], _, err = t.Get(k.Keyspace, k.Key); err != nil {
			return nil, err
		}
	}
	return values, nil
}

// Put implements txn.Tx.
func (t *Tx) Put(keyspace string, key, value []byte) error {
	if value == nil {
		value = []byte{}
	}
	return t.write(keyspace, key, value)
}

// Delete implements txn.Tx.
func (t *Tx) Delete(keyspace string, key []byte) error { return t.write(keyspace, key, nil) }

// Add implements txn.Tx. An invalid sum is left to the loop, in which a later write of the key may still replace it.
func (t *Tx) Add(keyspace string, key []byte, n int64) error {
	old, found, err := t.Get(keyspace, key)
	if err != nil {
		return err
	}
	sum, err := message.Sum(key, old, found, n)
	if err != nil {
		return raftstore.ErrLeftHome
	}
	return t.write(keyspace, key, sum)
}

// write puts a record, or deletes it if value is nil.
func (t *Tx) write(keyspace string, key, value []byte) error {
	global, err := t.encode(keyspace, key)
	if err == nil {
		err = t.charge(key, value)
	}
	if err != nil {
		return err
	}
	n := len(global)
	both := append(append(make([]byte, 0, n+len(value)), global...), value...)
	w := record{Key: both[n-len(key) : n : n]}
	if value != nil {
		w.Value = both[n:]
	}
	if err := t.home.Write(both[:n:n], w.Value); err != nil {
		return err
	}
	if i, written := t.at[string(key)]; written {
		t.own[i] = w
		return nil
	}
	if t.at == nil {
		t.at = make(map[string]int)
	}
	t.at[string(key)], t.own = len(t.own), append(t.own, w)
	return nil
}

// encode returns the global key of a key, which is valid until the next call.
func (t *Tx) encode(keyspace string, key []byte) ([]byte, error) {
	switch {
	case keyspace != t.keyspace || t.layout.CheckUserKey(key) != nil:
		return nil, raftstore.ErrLeftHome
	case t.scratch == nil || t.layout.Partition == keys.PartitionHash: // otherwise all keys have the same header
		t.scratch = t.layout.Encode(key)
	default:
		t.scratch = append(t.scratch[:t.layout.HeaderLen()], key...)
	}
	return t.scratch, nil
}

func (t *Tx) charge(key, value []byte) error {
	if t.left -= accessBytes + len(key) + len(value); t.left < 0 {
		return raftstore.ErrLeftHome
	}
	return nil
}
