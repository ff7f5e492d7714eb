// Package fulltx has the wrapper through which permissions, limits, fuel and statistics apply to the transaction of a
// procedure. Each of these is a set of Hooks, which sees what an operation reads or writes. A new operation therefore
// needs only a method of Wrapper that describes it as an Access.
package fulltx

import (
	"errors"

	"github.com/locuskv/locus/txn"
)

// Tx is a transaction with all optional interfaces.
type Tx interface {
	txn.Tx
	txn.Writer
	txn.Sender
}

// Hooks surround each access to a transaction. They must not retain an Access or its slices.
type Hooks interface {
	// Before admits an access, and may clear its Reserve. It may replace the argument of a Send, and the keyspaces of
	// other kinds of access. If it returns an error, the access reaches neither the transaction nor After.
	Before(*Access) error
	// After gets what the access has read, and the transaction's error, which it may replace but must not drop. If it
	// returns an error, the caller gets no records.
	After(*Access, error) error
}

// Kind says what an access does. Hooks that tell kinds apart must refuse all others with ErrUnknownKind.
type Kind uint8

// The kinds of access.
const (
	Read     Kind = iota + 1 // reads Key, or all of Keys
	ReadSpan                 // begins to read [Key, End); After sees this step as a ReadNext
	ReadNext                 // reads the next record of a span that was admitted; at its end, Found is false
	Write                    // sets Key to Value, or deletes it
	Add                      // adds to the integer at Key
	Send                     // calls Function on Key after the commit, with Value as its argument
)

// ErrUnknownKind refuses an access that a hook cannot check.
var ErrUnknownKind = errors.New("locus: unknown kind of access to a transaction")

// Access describes what one operation, or one step of a scan, reads or writes.
type Access struct {
	Kind               Kind
	Reserve            bool // the read makes other writers of the key wait
	Metadata           bool // the read returns only the expiry of the record
	Found              bool // the read has returned a record
	Batch              bool // Keys and Values take the place of Keyspace, Key, Value and Found
	Keyspace, Function string
	Key, End, Value    []byte
	Keys               []txn.Key
	Values             [][]byte
}

// Each calls f for each key of a batch, or else for the access itself, and stops at the first error.
// To save an allocation, it overwrites *a to describe each key in turn, and restores it at the end. Of the changes that
// f makes for a key of a batch, only a change to Reserve is kept.
func (a *Access) Each(f func(*Access) error) (err error) {
	if !a.Batch {
		return f(a)
	}

	whole := *a
	for i, k := range whole.Keys {
		*a = Access{Kind: whole.Kind, Reserve: whole.Reserve, Keyspace: k.Keyspace, Key: k.Key}
		if i < len(whole.Values) {
			a.Value = whole.Values[i]
			a.Found = whole.Values[i] != nil
		}
		if err = f(a); err != nil {
			break
		}
		whole.Reserve = a.Reserve
	}
	*a = whole
	return err
}

// Size returns the number of bytes in the keys and values that have been read or are to be written.
func (a *Access) Size() int {
	n := len(a.Key) + len(a.Value)
	for i, value := range a.Values {
		n += len(a.Keys[i].Key) + len(value)
	}
	return n
}
