// Package txn defines the interface of a transaction, so that the same application code can run in a client, in a
// native procedure and in a WebAssembly procedure:
//
//	func Sell(tx txn.Tx, item []byte) error {
//		_, found, err := tx.Get("items", item)
//		if err != nil || !found {
//			return err
//		}
//		return tx.Add("sold", item, 1)
//	}
//
// A procedure receives a Tx as its argument. In a client, the method Portable of client.Tx returns one. The package
// depends only on the standard library.
package txn

import (
	"errors"
	"iter"
	"time"
)

// Tx is one run of a strictly serializable transaction. Its reads see its own writes. After a conflict the code runs
// again with a new Tx, so it must have no other side effects.
//
// If a method returns an error, the transaction fails even if the code ignores it. A missing record is not an error.
// Methods do not retain their arguments, and the caller owns the slices that they return.
type Tx interface {
	Reader
	// GetForUpdate is Get for a key that the transaction is going to write. Transactions that call it for the same key
	// take turns instead of conflicting.
	GetForUpdate(keyspace string, key []byte) (value []byte, found bool, err error)
	// Put writes a record when the transaction commits.
	Put(keyspace string, key, value []byte) error
	// Add adds n to a decimal integer when the transaction commits. A missing record counts as 0, and an existing one
	// keeps its expiry. Add causes no conflict unless the transaction also reads the key. The transaction fails if the
	// value is not an integer, or if the sum overflows an int64.
	Add(keyspace string, key []byte, n int64) error
	// Delete deletes a record, if there is one, when the transaction commits.
	Delete(keyspace string, key []byte) error
}

// Reader is the part of Tx that read-only code needs.
type Reader interface {
	// Get returns the value of a key, and whether it has a record.
	Get(keyspace string, key []byte) (value []byte, found bool, err error)
	// GetMany reads keys concurrently, and returns their values in the same order. A value is nil if and only if its
	// key has no record.
	GetMany(keys ...Key) ([][]byte, error)
	// Scan yields the records of a span in key order. An error ends the sequence. The body of the loop may use the
	// transaction, but the scan does not see the writes that it makes.
	Scan(keyspace string, span Span) iter.Seq2[Record, error]
}

// Writer is a Tx whose writes can have options. The transactions of clients and procedures implement it.
type Writer interface {
	// Write is Put or Delete with options.
	Write(Write) error
	// Expiry reads a key like Get, and returns when its record expires, rounded down to a millisecond. It returns the
	// zero time if the record never expires or does not exist.
	Expiry(keyspace string, key []byte) (time.Time, error)
}

// Write is a put or a delete with its options.
type Write struct {
	Keyspace   string
	Key, Value []byte
	Delete     bool
	// TTL lets the record expire this long after the commit, and Expires at this time. At most one of them is set.
	TTL     time.Duration
	Expires time.Time
	// ByTable declares that the transaction also maintains the indexes of the table that the key belongs to. Package
	// table sets it. Other code that does so can corrupt a protected table.
	ByTable bool
}

// PutTTL is tx.Put for a record that expires after ttl, which must be at least a millisecond. It returns
// errors.ErrUnsupported if tx is not a Writer.
func PutTTL(tx Tx, keyspace string, key, value []byte, ttl time.Duration) error {
	w, ok := tx.(Writer)
	if !ok {
		return errors.ErrUnsupported
	}
	return w.Write(Write{Keyspace: keyspace, Key: key, Value: value, TTL: ttl})
}

// Sender is a Tx that can send messages. The transactions of clients and procedures implement it.
type Sender interface {
	// Send calls a function shortly after the transaction has committed, exactly once.
	Send(Message) error
}

// Message is an asynchronous call of a read-write function on a key, or of a procedure with this home key.
type Message struct {
	Keyspace string
	Key      []byte
	Function string
	Argument []byte // JSON, unless Raw is set
	Raw      bool
	// Later makes the call a task that is due after Delay, and that begins a new chain of messages. Function must be in an app.
	Later bool
	Delay time.Duration
	// Task and Cancel are set by nodes for the functions of apps, and refused from clients. Task is the ID of the task
	// that the message creates or, with Cancel, deletes.
	Task   []byte
	Cancel bool
}

// Send is the method of Sender for any Tx. It returns errors.ErrUnsupported if tx is not a Sender.
func Send(tx Tx, m Message) error {
	s, ok := tx.(Sender)
	if !ok {
		return errors.ErrUnsupported
	}
	return s.Send(m)
}

// Key is a key with the name of its keyspace.
type Key struct {
	Keyspace string
	Key      []byte
}

// Record is a key with its value.
type Record struct{ Key, Value []byte }

// Span selects the records of a scan. The zero value selects a whole keyspace.
type Span struct {
	Start    []byte // inclusive
	End      []byte // exclusive; empty: the end of the keyspace
	Limit    int    // the maximum number of records; 0: no limit
	Reverse  bool   // begin with the highest key
	KeysOnly bool   // the caller ignores the values, so the scan may leave them out
}

// Prefix returns the span of all keys that begin with prefix.
func Prefix(prefix []byte) Span {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] != 0xff {
			return Span{Start: prefix, End: append(prefix[:i:i], prefix[i]+1)}
		}
	}
	return Span{Start: prefix}
}
