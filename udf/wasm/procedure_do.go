package wasm

import (
	"fmt"
	"iter"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// answerRefused is the result of tx_do for a refusal that has none in refusalAnswers.
const answerRefused = -3

// refusalAnswers lets a guest handle the usual refusals without parsing JSON.
var refusalAnswers = map[string]int64{txops.CodeDuplicate: -4, txops.CodeNotFound: -5, txops.CodeNotOwner: -6, txops.CodeNotHeld: -7}

// hostTxDo runs an operation of package txops. An empty one copies the JSON of the previous result or refusal, so a guest
// whose buffer was too small does not have to repeat a write.
func hostTxDo(e *env, m memory, stack []uint64) {
	op := m.view(stack[0], stack[1])
	m.view(stack[2], stack[3])
	stack[0] = failed()
	if !e.transact(func(txn.Tx) error { return nil }) {
		return
	}
	p := e.procedure
	if len(op) > 0 {
		m.meter.charge(operationFuel + jsonFuel*uint64(len(op)))
		var err error
		p.answer, err = txops.Do(&chargedTx{ProcedureGuard: p.tx, env: e}, op)
		if refusal, ok := err.(*txops.Refusal); ok && e.failed == nil {
			stack[0] = uint64(p.refuse(refusal))
			return
		}
		e.fail(err)
	}
	if e.failed == nil {
		stack[0] = m.copyIn(stack[2], stack[3], p.answer)
	}
}

// refuse keeps a refusal for the guest, and returns the result of tx_do.
func (p *procedureRun) refuse(r *txops.Refusal) int64 {
	answer, ok := refusalAnswers[r.Code]
	if !ok {
		answer = answerRefused
	}
	if p.refusals == nil {
		p.refusals = make(map[int64]string)
	}
	p.refusals[answer] = r.Message
	p.answer, _ = txops.Marshal(r) // a Refusal has only strings and a number
	return answer
}

// chargedTx is the transaction of one operation. The host's work on the operation counts as the guest's: it occupies the
// guest's worker, and uses its fuel and time. Only the accesses wait without them, as in the other imports.
type chargedTx struct {
	*udf.ProcedureGuard
	env   *env
	bytes int
}

// access calls f, which returns the number of bytes that it has read or written. It panics, which ends the guest, if the
// guest has no fuel or time left.
func (t *chargedTx) access(f func() (bytes int, err error)) error {
	var n int
	e := t.env
	e.transact(func(txn.Tx) (err error) {
		n, err = f()
		return err
	})
	if t.bytes += n; t.bytes > e.maxMany {
		e.fail(&api.LimitError{What: fmt.Sprintf("bytes that one tx_do of function %q reads and writes", e.function), Limit: int64(e.maxMany), Got: int64(t.bytes)})
	}
	if e.failed == nil {
		e.procedure.instance.charge(accessFuel + jsonFuel*uint64(n))
		e.procedure.instance.checkDeadline()
	}
	return e.failed
}

func (t *chargedTx) Get(keyspace string, key []byte) ([]byte, bool, error) {
	return t.get(txn.Tx.Get, keyspace, key)
}

func (t *chargedTx) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	return t.get(txn.Tx.GetForUpdate, keyspace, key)
}

func (t *chargedTx) get(get func(txn.Tx, string, []byte) ([]byte, bool, error), keyspace string, key []byte) (value []byte, found bool, err error) {
	err = t.access(func() (_ int, err error) {
		value, found, err = get(t.ProcedureGuard, keyspace, key)
		return len(key) + len(value), err
	})
	return value, found, err
}

func (t *chargedTx) GetMany(keys ...txn.Key) (values [][]byte, err error) {
	t.env.procedure.instance.charge(accessFuel * uint64(len(keys)))
	err = t.access(func() (n int, err error) {
		values, err = t.ProcedureGuard.GetMany(keys...)
		for _, value := range values {
			n += len(value)
		}
		return n, err
	})
	return values, err
}

func (t *chargedTx) Scan(keyspace string, span txn.Span) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) {
		next, stop := iter.Pull2(t.ProcedureGuard.Scan(keyspace, span))
		defer stop()
		for more := true; more; {
			var r txn.Record
			err := t.access(func() (_ int, err error) {
				r, err, more = next()
				return len(r.Key) + len(r.Value), err
			})
			more = (more || err != nil) && yield(r, err) && err == nil
		}
	}
}

func (t *chargedTx) Expiry(keyspace string, key []byte) (at time.Time, err error) {
	err = t.access(func() (_ int, err error) {
		at, err = t.ProcedureGuard.Expiry(keyspace, key)
		return len(key), err
	})
	return at, err
}

func (t *chargedTx) Put(keyspace string, key, value []byte) error {
	return t.Write(txn.Write{Keyspace: keyspace, Key: key, Value: value})
}

func (t *chargedTx) Delete(keyspace string, key []byte) error {
	return t.Write(txn.Write{Keyspace: keyspace, Key: key, Delete: true})
}

func (t *chargedTx) Write(w txn.Write) error {
	return t.access(func() (int, error) { return len(w.Key) + len(w.Value), t.ProcedureGuard.Write(w) })
}
