package wasm

import (
	"fmt"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/internal/structures/undolog"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/appbind"
)

// answerRefused is the result of tx_do for a refusal that has none in refusalAnswers.
const answerRefused = -3

// refusalAnswers lets a guest handle the usual refusals without parsing JSON.
var refusalAnswers = map[string]int64{txops.CodeDuplicate: -4, txops.CodeNotFound: -5, txops.CodeNotOwner: -6, txops.CodeNotHeld: -7}

// hostTxDo runs an operation of package txops. An empty one copies the JSON of the previous result or refusal, so a guest
// whose buffer was too small does not have to repeat a write.
func hostTxDo(e *env, m memory, stack []uint64) {
	op := m.slice(stack[0], stack[1])
	m.slice(stack[2], stack[3])
	stack[0] = failed()
	if !e.transact(func(txn.Tx) error { return nil }) {
		return
	}
	p := e.procedure
	if len(op) > 0 {
		m.meter.charge(operationFuel + jsonFuel*uint64(len(op)))
		hooks := &p.instance.operation
		defer func() { *hooks = fuelHooks{} }()
		hooks.env = e
		hooks.Wrapper = fulltx.Wrap(p.tx, hooks)
		defer p.resume() // in case the transaction panics
		var err error
		p.answer, err = hooks.do(op)
		if hooks.err == (exhausted{}) {
			panic(exhausted{})
		}
		if refusal, ok := err.(*txops.Refusal); ok && refusal.Moving { // it must not use up a task's attempts (rule Q1)
			err = &txops.MovingError{Table: hooks.op.Table, Retry: &api.UnavailableError{Reason: refusal.Message}}
		} else if ok && e.failed == nil {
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

// fuelHooks charges for one operation. The host's work on the operation counts as the guest's: it occupies the guest's
// worker, and uses its fuel and time. Only the accesses wait without them, as in the other imports.
type fuelHooks struct {
	fulltx.Wrapper
	op    txops.Op
	env   *env
	bytes int
	err   error // the first one; exhausted becomes a panic only after the operation, so that its scans can finish
	// skims is set for a view's count or offset, which keeps few of the records that it reads. It pays for their number
	// and for its result, and only the run's limit applies to their size.
	skims bool
}

func (t *fuelHooks) do(text []byte) ([]byte, error) {
	op := &t.op
	if err := txops.Parse(text, op); err != nil {
		return nil, err
	}
	t.skims = t.env.procedure.instance.f.Kind() == udf.KindView && (op.Op == "table.count" || op.Offset > 0)
	if app, ok := t.env.procedure.direct.(*appbind.Run); ok {
		return app.Do(t, op)
	}
	return op.Run(t)
}

// UndoLog returns the guard's log, which all operations of the run share.
func (t *fuelHooks) UndoLog() *undolog.Log { return t.env.procedure.tx.UndoLog() }

func (t *fuelHooks) Before(a *fulltx.Access) error {
	if t.err == nil && !t.env.procedure.instance.spend(accessFuel*uint64(len(a.Keys))) {
		t.err = exhausted{}
	}
	if t.err == nil {
		t.env.procedure.pause()
	}
	return t.err
}

func (t *fuelHooks) After(a *fulltx.Access, err error) error {
	e := t.env
	i := t.env.procedure.instance
	n := len(a.Key) + len(a.Value)
	for _, value := range a.Values { // Before has charged for their keys
		n += len(value)
	}
	if t.skims {
		n = 0
	}
	e.procedure.resume()
	e.fail(err)
	if t.bytes += n; t.bytes > e.maxMany {
		e.fail(&api.LimitError{What: fmt.Sprintf("bytes that one tx_do of function %q reads and writes", e.function), Limit: int64(e.maxMany), Got: int64(t.bytes)})
	}
	if t.err = e.failed; t.err == nil && (!i.spend(accessFuel+jsonFuel*uint64(n)) || i.timeIsUp()) {
		t.err = exhausted{}
	}
	return t.err
}
