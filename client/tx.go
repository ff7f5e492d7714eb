package client

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/undolog"
)

// Tx is one run of the function of DB.Transact. Its reads see its own writes, which nobody else sees before the commit.
// Concurrent calls are serialized. It panics if it is used after the function has returned.
//
// If a write has wrong arguments, or a read fails other than for a missing record, the transaction fails with the first such error, even
// if the function ignores it. The function may wrap that error; any other that it returns is only quoted in the message. All reads that
// fail return the error of the first.
type Tx struct {
	// mu guards the fields until the function has returned. A read holds it while it waits for the node, but a scan
	// does not hold it while it yields.
	mu  machine.Mutex
	ctx context.Context
	db  *DB
	t   *transaction
	// keyspaces has those that the run has used. A name stands for the same one throughout.
	keyspaces map[ids.KeyspaceID]txKeyspace

	got       map[string]Item // by global key; the value is nil if there was no record
	scans     []*txScan
	reads     int
	readBytes int
	readAt    Timestamp // of the last read
	// mustCheck: even a single read has to be checked. It was assumed or prefetched, or it is a scan of several ranges at one
	// timestamp, which may show a write without an earlier one of another client.
	mustCheck bool
	// prefetched has spans with at most one record. They count as read only once they are scanned.
	prefetched map[spanID]prefetch
	// missingAt says at which timestamp a key of got had no record. It lacks those that were only assumed to have none.
	missingAt map[string]Timestamp

	// proposed has the digests of the records in got that are not known to be committed (rule T31).
	proposed map[string][]byte
	// waited says for each key of got that is contended how many microseconds the run has waited for it.
	waited map[string]int64

	undo undolog.Log

	reserved reservations
	sites    []siteRead
	learns   bool // the DB had met contention before the run; until then hints are not worth their cost

	request locuspb.TransactRequest
	written map[string]*locuspb.Mutation // those of request, by global key
	adds    map[string]int64             // the amounts that the commit has to add; their keys have placeholders in written
	size    int

	// failed is the first error of a read or a write. It ends the run, whatever the function does. unread is the first of a read.
	failed    error
	unread    error
	overLimit bool           // the run has ended with a *LimitError that is not the function's own
	dropped   ids.KeyspaceID // a keyspace that does not exist any more
	ended     bool
}

type txKeyspace struct {
	*Keyspace
	layout *keys.Layout
}

func (tx *Tx) call(f func(*Tx) error) error {
	defer func() {
		tx.mu.Lock()
		defer tx.mu.Unlock()
		tx.ended = true
		for _, s := range tx.scans {
			s.cancel() // with iter.Pull it may never return, and would hold its timestamp
		}
	}()
	return f(tx)
}

func (tx *Tx) checkOpen() {
	if tx.ended {
		panic("locus: a Tx was used after the function of Transact had returned")
	}
}

// Get reads a key. If it has no record, the error is ErrNotFound, and the transaction commits only if it still has
// none. A key that the transaction has written has no timestamp yet. It is returned even if expired; a TTL uses the
// local clock.
//
// The error of a failed request names the key.
func (tx *Tx) Get(key Key) (Item, error) { return single(tx.get(forReading, key)) }

// GetForUpdate is Get for a key that the transaction is going to write. It waits for its turn and reserves the key
// until the run ends, so that other transactions and writes wait instead of causing a conflict. Get does the same once
// a key has had conflicts. A reservation is not a lock: it can be lost, and then the function may still run again.
func (tx *Tx) GetForUpdate(key Key) (Item, error) { return single(tx.get(forUpdate, key)) }

// GetMany is Get for several keys of any keyspaces, which it reads at the same time. The result has an item for each key, whose Value
// is nil if there is no record.
func (tx *Tx) GetMany(wanted ...Key) ([]Item, error) { return tx.get(forReading, wanted...) }

// purpose says whether the caller has announced that it will write the keys that it reads.
type purpose bool

const (
	forReading purpose = false
	forUpdate  purpose = true
)

// single converts the result of GetMany for one key to that of Get.
func single(items []Item, err error) (Item, error) {
	if err != nil {
		return Item{}, err
	}
	if items[0].Value == nil {
		return Item{}, ErrNotFound
	}
	return items[0], nil
}

func (tx *Tx) get(p purpose, wanted ...Key) ([]Item, error) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	global := make([][]byte, len(wanted))
	for i, key := range wanted {
		var err error
		if global[i], err = tx.encode(key); err != nil {
			return nil, tx.readFailed(err)
		}
	}
	if err := tx.fetch(slices.Clone(global), p); err != nil {
		return nil, tx.readFailed(err)
	}
	items := make([]Item, len(wanted))
	for i, key := range global {
		items[i] = tx.item(key)
		items[i].Key, items[i].Value = bytes.Clone(wanted[i].key), bytes.Clone(items[i].Value)
	}
	return items, nil
}

// item returns what the run sees at a global key that it has fetched, without the key.
func (tx *Tx) item(key []byte) Item {
	if m := tx.written[string(key)]; m != nil {
		return itemOf(m)
	}
	return tx.got[string(key)]
}

// itemOf returns what a transaction reads of its own write, without the key.
func itemOf(m *locuspb.Mutation) Item {
	if m.Delete {
		return Item{}
	}
	item := Item{Value: nonNil(m.Value)}
	if m.ExpiresMs != 0 {
		item.Expires = Timestamp(hlc.Make(m.ExpiresMs, 0))
	} else if m.TtlMs != 0 {
		item.Expires = Timestamp(hlc.FromTime(time.Now()).AddMillis(m.TtlMs))
	}
	return item
}

// itemRead returns what a get has found, without the key.
func itemRead(g *locuspb.GetResponse) Item {
	if !g.GetFound() {
		return Item{}
	}
	return Item{Value: nonNil(g.Value), Timestamp: Timestamp(g.Timestamp), Expires: Timestamp(g.Expires)}
}

// fetch reads the global keys whose values the run does not know yet. It modifies the list.
func (tx *Tx) fetch(global [][]byte, p purpose) error {
	if len(global) == 1 && p == forReading && len(tx.adds) == 0 {
		if _, read := tx.got[string(global[0])]; read { // as the definition of a table is, for every record but the first
			return nil
		}
	}
	sortForQueues(global)
	var (
		claims []claim
		at     site
	)
	if p == forReading && tx.learns {
		at = callSite(tx.t.o.Procedure)
	}
	for _, key := range slices.CompactFunc(global, bytes.Equal) {
		_, read := tx.got[string(key)]
		_, added := tx.adds[string(key)]
		switch {
		case !added && (tx.written[string(key)] != nil || read && p == forReading):
			continue
		case p == forUpdate:
			claims = append(claims, claim{key: key, always: true})
		default:
			claims = append(claims, tx.claimOf(key, at))
		}
		if !read {
			if err := tx.count(key); err != nil {
				return err
			}
		}
	}
	tx.acceptProposed(claims)
	answers, err := tx.acquire(claims)
	if err != nil {
		return err
	}
	for i, resp := range answers {
		key := claims[i].key
		item, read := tx.got[string(key)]
		if !read { // otherwise the function has seen the first value, which is the one to validate
			item = itemRead(resp.GetGet())
			tx.got[string(key)], tx.readAt = item, Timestamp(resp.Timestamp)
			tx.noteMissing(key, resp)
			tx.noteProposed(key, resp.GetGet())
			tx.noteTurn(claims[i], resp.GetGet())
		}
		if err := tx.resolveAdd(key, item); err != nil {
			return err
		}
	}
	return nil
}

// public converts the error of a request, and notes a keyspace that was dropped.
func (tx *Tx) public(err error) error {
	if e, ok := err.(*KeyspaceNotFoundError); ok {
		for id, k := range tx.keyspaces {
			if e.Name == nameOnNodes(id) {
				tx.noteDropped(id)
				return &KeyspaceNotFoundError{Name: k.name}
			}
		}
	}
	return public(err, nil)
}

// noteDropped lets the run be repeated because a keyspace does not exist any more, unless an earlier run was for the same one.
func (tx *Tx) noteDropped(id ids.KeyspaceID) {
	if !slices.Contains(tx.t.gone, id) {
		tx.dropped = id
	}
}

// count counts a read of a global key against the limits.
func (tx *Tx) count(key []byte) error {
	tx.reads, tx.readBytes = tx.reads+1, tx.readBytes+len(key)
	switch {
	case tx.reads > MaxTxReads:
		return &LimitError{What: "number of records that a transaction reads, plus one for each scan,", Limit: MaxTxReads, Got: int64(tx.reads)}
	case tx.readBytes > MaxTxReadBytes:
		return &LimitError{What: "size of the keys that a transaction reads", Limit: MaxTxReadBytes, Got: int64(tx.readBytes)}
	}
	return nil
}

// fail lets the run fail with err, unless that is nil or it has failed already.
func (tx *Tx) fail(err error) {
	if tx.failed == nil {
		tx.failed = err
	}
}

// readFailed notes the error of a read. It returns the first such error, so that the function wraps the one that counts.
func (tx *Tx) readFailed(err error) error {
	if tx.unread == nil {
		tx.unread = err
	}
	tx.fail(err)
	return tx.unread
}

// Put writes a record when the transaction commits. It takes the options TTL, ExpiresAt, IfAbsent, IfValue and
// IfTimestamp. A condition is about the record as it was before the transaction, so only the first write of a key can
// have one. If it does not hold, Transact returns a *ConditionError. Invalid arguments are also reported by Transact.
func (tx *Tx) Put(key Key, value []byte, opts ...WriteOption) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.fail(tx.write(key, &locuspb.Mutation{Value: bytes.Clone(value)}, opts))
}

// Delete deletes a key when the transaction commits. It takes the same conditions as Put.
func (tx *Tx) Delete(key Key, opts ...WriteOption) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.fail(tx.write(key, &locuspb.Mutation{Delete: true}, opts))
}

func (tx *Tx) write(key Key, m *locuspb.Mutation, opts []WriteOption) (err error) {
	if m.Key, err = tx.encode(key); err != nil {
		return err
	}
	o := writeOptionsOf(opts)
	if o.id != nil {
		return &InvalidArgumentError{Reason: "a transaction does not accept a request id: to repeat it safely, use TransactOnce, or let it put a key of your own with IfAbsent"}
	}
	if err := o.check(m.Delete); err != nil {
		return err
	}
	if err := checkValue(m.Value); err != nil {
		return err
	}
	if o.condition != nil && tx.written[string(m.Key)] != nil {
		return &InvalidArgumentError{Reason: fmt.Sprintf("the transaction has written the key %s already, and a condition is about the key "+
			"as it was before: read it with Get instead", api.Quote(key.key))}
	}
	w := &locuspb.WriteRequest{}
	o.put(w, m)
	tx.request.Conditions = append(tx.request.Conditions, w.Conditions...)
	if old := tx.written[string(m.Key)]; old != nil {
		delete(tx.adds, string(m.Key))
		tx.size += len(m.Value) - len(old.Value)
		old.Value = m.Value
		old.Delete = m.Delete
		old.TtlMs = m.TtlMs
		old.ExpiresMs = m.ExpiresMs
		old.ByTable = m.ByTable
	} else {
		tx.size += len(m.Key) + len(m.Value) + keys.WriteOverhead
		tx.written[string(m.Key)], tx.request.Mutations = m, append(tx.request.Mutations, m)
	}
	return tx.checkSize()
}

func (tx *Tx) checkSize() error {
	if size := tx.size + keys.WriteOverhead; size > MaxBatchBytes {
		return &LimitError{What: "size of a transaction's writes", Limit: MaxBatchBytes, Got: int64(size)}
	}
	return nil
}

// encode returns the global key of a key.
func (tx *Tx) encode(key Key) ([]byte, error) {
	k, err := tx.keyspace("key", key.ks)
	if err != nil {
		return nil, err
	}
	if err := checkKey(key.key); err != nil {
		return nil, err
	}
	return k.layout.Encode(key.key), nil
}

// keyspace returns the keyspace of a key or span, described by what.
func (tx *Tx) keyspace(what string, ks *Keyspace) (txKeyspace, error) {
	tx.checkOpen()
	if err := tx.db.checkKeyspace(what, ks); err != nil {
		return txKeyspace{}, err
	}
	for _, k := range tx.keyspaces {
		if k.name == ks.name {
			return k, nil
		}
	}
	l, err := ks.resolveAgain(tx.ctx, tx.t.gone)
	if err != nil {
		return txKeyspace{}, public(err, ks)
	}
	if tx.keyspaces == nil {
		tx.keyspaces = make(map[ids.KeyspaceID]txKeyspace)
	}
	tx.keyspaces[l.ID] = txKeyspace{ks, l}
	return tx.keyspaces[l.ID], nil
}

// checkKeyspace returns an error if a transaction of this DB cannot use the keyspace of a key or span, described by what.
func (db *DB) checkKeyspace(what string, ks *Keyspace) error {
	switch {
	case ks == nil:
		return &InvalidArgumentError{Reason: fmt.Sprintf("the %s has no keyspace: make it with a method of Keyspace", what)}
	case ks.db != db:
		return &InvalidArgumentError{Reason: fmt.Sprintf("the %s belongs to a different DB than the transaction", what)}
	}
	return nil
}

// userKey returns the name of a global key's keyspace, and the user's key.
func (tx *Tx) userKey(global []byte) (keyspace string, key []byte) {
	id, _ := keys.KeyspaceOf(global)
	k, ok := tx.keyspaces[id]
	if !ok {
		return "", global
	}
	return k.name, global[min(len(global), k.layout.HeaderLen()):]
}
