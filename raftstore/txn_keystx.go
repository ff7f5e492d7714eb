package raftstore

import (
	"bytes"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// keysTx is the Tx of a function on several keys. It runs in the commit of a transaction, on the records of exactly these keys.
// Those of other ranges came with their locks.
type keysTx struct {
	checkedTx
	batch *batch
	keys  map[string]*callKey
}

// callKey is a key of such a function, with what the call has made of it so far.
type callKey struct {
	entry.DataWrite // Delete: there is no record
	written         bool
}

// callOnKeys runs the function of a transaction, and returns what writesOf does.
func (b *batch) callOnKeys(a *try, call *locuspb.CallRequest) (*locuspb.Response, [][]entry.DataWrite, error) {
	s := b.q.r.store
	tx := &keysTx{
		checkedTx: checkedTx{r: b.q.r, desc: b.desc, session: a.req.Session, limit: s.opts.MaxCommandBytes},
		batch:     b, keys: make(map[string]*callKey, len(call.Keys)),
	}
	parts := [][][]byte{a.own.Writes}
	for _, key := range a.own.Writes {
		r, found, err := b.reader.get(key)
		if err != nil {
			return nil, nil, b.fail(err)
		}
		tx.keys[string(key)] = &callKey{DataWrite: entry.DataWrite{Key: key, Value: r.Value, Delete: !found, Expires: r.Expires}}
	}
	for _, p := range a.parts {
		key, r := p.Writes[0], p.grant.Record
		tx.keys[string(key)] = &callKey{DataWrite: entry.DataWrite{Key: key, Value: r.GetValue(), Delete: !r.GetFound(), Expires: hlc.Timestamp(r.GetExpires())}}
		parts = append(parts, p.Writes)
	}
	result, err := s.opts.Evaluator.Evaluate(call, tx)
	tx.closed = true
	if err != nil {
		return nil, nil, err
	}
	writes := make([][]entry.DataWrite, len(parts))
	for i, part := range parts {
		for _, key := range part {
			if k := tx.keys[string(key)]; k.written {
				if err := b.mayBypass(key); err != nil {
					return nil, nil, err
				}
				writes[i] = append(writes[i], k.DataWrite)
			}
		}
	}
	b.sent = tx.sent
	return &locuspb.Response{Result: &locuspb.Response_Call{Call: result}}, writes, nil
}

func (t *keysTx) find(key []byte) (*callKey, error) {
	switch k := t.keys[string(key)]; {
	case t.closed:
		return nil, errClosedTx
	case k == nil:
		return nil, api.ErrNotOneGroup
	default:
		return k, nil
	}
}

func (t *keysTx) Get(key []byte) ([]byte, bool, error) {
	k, err := t.find(key)
	if err != nil || k.Delete {
		return nil, false, err
	}
	return bytes.Clone(k.Value), true, nil
}

func (t *keysTx) Scan(keys.Span, int, func([]byte) bool) error {
	return api.ErrNotOneGroup
}

func (t *keysTx) Put(key, value []byte, ttlMillis int64) error {
	return t.write(entry.DataWrite{Key: key, Value: value, Expires: t.batch.expiry(ttlMillis, false)})
}

func (t *keysTx) Rewrite(key, value []byte) error {
	k, err := t.find(key)
	if err != nil {
		return err
	}
	return t.write(entry.DataWrite{Key: key, Value: value, Expires: k.Expires})
}

func (t *keysTx) Delete(key []byte) error { return t.write(entry.DataWrite{Key: key, Delete: true}) }

func (t *keysTx) write(w entry.DataWrite) error {
	k, err := t.find(w.Key)
	if err == nil {
		err = t.count(w)
	}
	if err == nil {
		k.Value = bytes.Clone(w.Value)
		k.Delete = w.Delete
		k.Expires = w.Expires
		k.written = true
	}
	return err
}

func (t *keysTx) Send(m *locuspb.Message) error { return t.collect(m) }
func (t *keysTx) Timestamp() hlc.Timestamp      { return t.batch.entry.TS }
