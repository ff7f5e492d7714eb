package inventory

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/lockqueue"
)

// Lock is the state of a lock, as the command line and the HTTP API print it.
type Lock struct {
	Ref
	Holder *Contender `json:"holder,omitempty"` // nil: the lock is free
	// Waiting is the number of waiters. Only DescribeLock has the Waiters themselves, in arrival order.
	Waiting int         `json:"waiting"`
	Waiters []Contender `json:"waiters,omitempty"`
}

// Contender is a holder or a waiter.
type Contender struct {
	Token uint64 `json:"token,omitempty,string"` // of the holder
	// Expires is zero for a holder whose TTL has passed. Its token is valid until the next operation on the lock.
	Expires     time.Time `json:"expires,omitzero"`
	Value       string    `json:"value,omitempty"`
	ValueBase64 []byte    `json:"value_base64,omitempty"` // instead of a Value that is not UTF-8
}

// DescribeLock returns the holder and the waiters of a lock.
func DescribeLock(ctx context.Context, ks *client.Keyspace, name string) (Lock, error) {
	l, wanted := Lock{Ref: Ref{ks.Name(), name}}, [][]byte{lockqueue.HolderKey(name), lockqueue.QueueKey(name)}
	items, err := ks.GetMany(ctx, wanted)
	for i, item := range items {
		if lockqueue.IsRecord(wanted[i], item.Value) {
			l.add(wanted[i], item.Value)
		}
	}
	return l, err
}

// Locks lists the locks that have a holder by keyspace and name, and reports whether there may be more. It can't search
// a hash-partitioned keyspace, where a lock may be in any bucket.
func Locks(ctx context.Context, db *client.DB, f Filter) ([]Lock, bool, error) {
	unsearched := false
	suits := func(k client.KeyspaceInfo, prefix string) (string, bool) {
		if strings.HasPrefix(lockqueue.KeyPrefix, prefix) {
			prefix = lockqueue.KeyPrefix
		}
		hashed := k.Partition == client.PartitionHash
		unsearched = hashed && f.Keyspace != ""
		return prefix, !hashed && strings.HasPrefix(prefix, lockqueue.KeyPrefix)
	}
	list, more, err := search(ctx, db, f, suits, findLocks)
	if err == nil && unsearched {
		err = &client.InvalidArgumentError{Reason: "the locks of a hash-partitioned keyspace can't be listed: ask for each by its name"}
	}
	return list, more, err
}

func findLocks(scan Scanner, keyspace string, prefix []byte, limit int) (list []Lock, more bool, _ error) {
	records, most := 0, 2*limit+patience*pageRecords // which allows for ordinary records, and for locks that were just released
	err := scan(Scan{Prefix: prefix, Limit: most}, func(item client.Item) bool {
		records++
		if lockqueue.IsRecord(item.Key, item.Value) {
			// The record of the holder precedes that of the queue.
			name := lockqueue.NameOf(item.Key)
			if bytes.Equal(item.Key, lockqueue.HolderKey(name)) {
				list = append(list, Lock{Ref: Ref{keyspace, name}})
			}
			if i := len(list) - 1; i >= 0 && list[i].Name == name {
				list[i].add(item.Key, item.Value)
				list[i].Waiters = nil
			}
		}
		return len(list) <= limit+1
	})
	return list, records == most, err
}

// add takes over the record of the holder, or after it that of the queue. REQUIRES: lockqueue.IsRecord.
func (l *Lock) add(key, value []byte) {
	if bytes.Equal(key, lockqueue.HolderKey(l.Name)) {
		var h lockqueue.Holder
		_ = json.Unmarshal(value, &h)
		l.Holder = &Contender{Token: h.Token}
		return
	}
	q, _ := lockqueue.Decode(value)
	for i, e := range q.Entries {
		c := Contender{Token: e.Token, Value: string(e.Value)}
		if !utf8.Valid(e.Value) {
			c.Value, c.ValueBase64 = "", e.Value
		}
		if expires := time.UnixMilli(e.Expires.Millis()).UTC(); expires.After(time.Now()) {
			c.Expires = expires
		}
		if i == 0 {
			l.Holder = &c
		} else if !c.Expires.IsZero() {
			l.Waiters, l.Waiting = append(l.Waiters, c), l.Waiting+1
		}
	}
}
