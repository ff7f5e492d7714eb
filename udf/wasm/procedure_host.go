package wasm

import (
	"bytes"
	"iter"
	"slices"
	"time"

	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/shape"
)

// This file has the imports of procedures. They copy keys out of the guest's memory, because a request that has timed out
// may still refer to its key when that memory is unmapped.

func (m memory) txKey(stack []uint64) (keyspace string, key []byte) {
	return string(m.read(stack[0], stack[1])), bytes.Clone(m.read(stack[2], stack[3]))
}

// flags returns the flags of an import. Any that is not among known fails the call.
func (e *env) flags(flags uint64, known uint32) uint32 {
	if unknown := uint32(flags) &^ known; unknown != 0 {
		e.fail(e.misuse("it passed the unknown flags %#x", unknown))
	}
	return uint32(flags)
}

func hostTxGet(e *env, m memory, stack []uint64) {
	keyspace, key := m.txKey(stack)
	m.slice(stack[5], stack[6])
	get := txn.Tx.Get
	if e.flags(stack[4], shape.GetForUpdate) != 0 {
		get = txn.Tx.GetForUpdate
	}
	var value []byte
	var found bool
	ok := e.transact(func(tx txn.Tx) (err error) {
		value, found, err = get(tx, keyspace, key)
		return err
	})
	switch {
	case !ok:
		stack[0] = failed()
	case !found:
		stack[0] = absent()
	default:
		stack[0] = m.copyIn(stack[5], stack[6], value)
	}
}

func hostTxGetMany(e *env, m memory, stack []uint64) {
	keys, err := e.unpackTxKeys(m.read(stack[0], stack[1]))
	m.slice(stack[2], stack[3])
	e.fail(err)
	m.meter.charge(hostFuel * uint64(len(keys)))
	var values [][]byte
	e.transact(func(tx txn.Tx) (err error) {
		values, err = tx.GetMany(keys...)
		return err
	})
	var answer []byte
	for i := 0; i < len(values) && e.failed == nil; i++ {
		answer = e.appendValue(answer, values[i], values[i] != nil)
	}
	if e.failed != nil {
		stack[0] = failed()
		return
	}
	stack[0] = m.copyIn(stack[2], stack[3], answer)
}

// unpackTxKeys decodes packed items that alternate between a keyspace and a key.
func (e *env) unpackTxKeys(b []byte) (keys []txn.Key, err error) {
	for len(b) > 0 {
		if len(keys) == maxGetMany {
			return nil, e.tooManyKeys()
		}
		keyspace, rest, _ := cutLengthPrefixed(b)
		key, rest, whole := cutLengthPrefixed(rest)
		if !whole {
			return nil, e.misuse("key %d that it gave to tx_get_many is truncated", len(keys)+1)
		}
		keys, b = append(keys, txn.Key{Keyspace: string(keyspace), Key: bytes.Clone(key)}), rest
	}
	return keys, nil
}

func hostTxPut(e *env, m memory, stack []uint64) {
	keyspace, key := m.txKey(stack)
	value := m.read(stack[4], stack[5])
	e.transact(func(tx txn.Tx) error { return tx.Put(keyspace, key, value) })
	stack[0] = e.answer()
}

func hostTxAdd(e *env, m memory, stack []uint64) {
	keyspace, key := m.txKey(stack)
	e.transact(func(tx txn.Tx) error { return tx.Add(keyspace, key, int64(stack[4])) })
	stack[0] = e.answer()
}

func hostTxDelete(e *env, m memory, stack []uint64) {
	keyspace, key := m.txKey(stack)
	e.transact(func(tx txn.Tx) error { return tx.Delete(keyspace, key) })
	stack[0] = e.answer()
}

func hostTxWrite(e *env, m memory, stack []uint64) {
	flags := e.flags(stack[8], shape.WriteDelete|shape.WriteByTable)
	w := txn.Write{Value: m.read(stack[4], stack[5]), Delete: flags&shape.WriteDelete != 0, ByTable: flags&shape.WriteByTable != 0}
	w.Keyspace, w.Key = m.txKey(stack)
	if millis := int64(stack[7]); millis != 0 {
		w.Expires = time.UnixMilli(millis)
	}
	e.transact(func(txn.Tx) (err error) {
		if w.TTL, err = ttlOf(e.function, int64(stack[6])); err != nil {
			return err
		}
		return e.procedure.direct.Write(w)
	})
	stack[0] = e.answer()
}

func hostTxExpiry(e *env, m memory, stack []uint64) {
	keyspace, key := m.txKey(stack)
	var at time.Time
	ok := e.transact(func(txn.Tx) (err error) {
		at, err = e.procedure.direct.Expiry(keyspace, key)
		return err
	})
	switch {
	case !ok:
		stack[0] = failed()
	case at.IsZero():
		stack[0] = 0
	default:
		stack[0] = uint64(at.UnixMilli())
	}
}

func hostTxSend(e *env, m memory, stack []uint64) {
	codec := uint32(stack[6])
	message := txn.Message{Function: string(m.read(stack[4], stack[5])), Argument: m.read(stack[7], stack[8]), Raw: codec == uint32(udf.CodecRaw)}
	message.Keyspace, message.Key = m.txKey(stack)
	if codec > uint32(udf.CodecJSON) {
		e.fail(e.misuse("it sent a message with codec %d; 0 is raw, 1 json", codec))
	}
	e.transact(func(tx txn.Tx) error { return txn.Send(tx, message) })
	stack[0] = e.answer()
}

// procedureScan is an open scan of a procedure. Its batches have one record, because the transaction would conflict on
// records that were read ahead, even if the guest never looked at them.
type procedureScan struct {
	next    func() (txn.Record, error, bool)
	stop    func()
	pending []byte // the record that has been read, but not yet copied to the guest
}

// fetch reads the next record, if there is one, into pending.
func (s *procedureScan) fetch() error {
	r, err, ok := s.next()
	if ok && err == nil {
		s.pending = packed.Append(s.pending, r.Key, r.Value, 0, 0)
	}
	return err
}

func hostTxScanOpen(e *env, m memory, stack []uint64) {
	keyspace, start := m.txKey(stack)
	span := txn.Span{
		Start: start, End: bytes.Clone(m.read(stack[4], stack[5])),
		Limit: int(int32(stack[6])), Reverse: e.flags(stack[7], shape.ScanReverse) != 0,
	}
	ok := e.transact(func(tx txn.Tx) error {
		handle := slices.Index(e.procedure.scans[:], nil)
		if handle < 0 {
			return e.tooManyScans()
		}
		s := new(procedureScan)
		s.next, s.stop = iter.Pull2(tx.Scan(keyspace, span))
		e.procedure.scans[handle], stack[0] = s, uint64(handle)
		return s.fetch() // this starts the scan, so that it sees exactly the writes before this import
	})
	if !ok {
		stack[0] = failed32()
	}
}

// hostTxScanNext is scan_next in a procedure.
func hostTxScanNext(e *env, m memory, stack []uint64) {
	handle := uint32(stack[0])
	stack[0] = failed()
	if handle >= maxOpenScans || e.procedure.scans[handle] == nil {
		e.fail(e.misuse("it used scan %d, which is not open", handle))
		return
	}
	s := e.procedure.scans[handle]
	if len(s.pending) == 0 {
		e.transact(func(txn.Tx) error { return s.fetch() })
	}
	if e.failed != nil {
		return
	}
	if stack[0] = m.copyIn(stack[1], stack[2], s.pending); stack[0] <= uint64(uint32(stack[2])) {
		s.pending = s.pending[:0]
	}
}

func (p *procedureRun) closeScan(handle uint32) {
	if s := p.scans[handle]; s != nil {
		s.stop()
		p.scans[handle] = nil
	}
}
