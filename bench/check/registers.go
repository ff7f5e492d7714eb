package check

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/client"
)

// Registers are replaced by new ones after a number of operations, so that no history becomes too long to check, or to
// read if it shows a violation. No value is written twice, which the checkers rely on.
const (
	registers       = 12
	opsOfGeneration = registers * 150
)

// process is a client as the history of the registers sees it. After an unknown outcome, the client continues as a new
// process.
type process struct {
	id   int
	seen map[string]seenVersion // the last version that was seen in each register
	// byTimestamp alternates, so that every other swap compares the timestamp instead of the value.
	byTimestamp bool
}

// seenVersion is a value with the timestamp that a read, a write or a failed condition has reported for it.
type seenVersion struct {
	value     history.Value
	timestamp uint64
}

// work does one random operation on a register.
func (w *worker) work(ctx context.Context, _, n int, rng *rand.Rand) {
	if w.process == nil {
		w.process = &process{id: w.load.clock.Client()}
	}
	generation := int(w.load.register.ops.Add(1)-1) / opsOfGeneration
	if g := int64(generation) + 1; g > w.load.register.generations.Load() {
		w.load.register.generations.Store(g)
	}
	if w.process.seen == nil || len(w.process.seen) > 4*registers {
		w.process.seen = make(map[string]seenVersion)
	}
	in := history.Input{Key: registerKey(generation, rng.IntN(registers))}
	fresh := history.Of(fmt.Sprintf("%d.%d", w.process.id, n))
	switch p := rng.IntN(100); {
	case p < 45:
	case p < 70:
		in.Kind, in.New = history.Put, fresh
	case p < 92:
		in.Kind = history.CompareAndSwap
		in.Old = w.process.seen[in.Key].value
		in.New = fresh
	default:
		in.Kind = history.Delete
	}
	w.operate(ctx, in)
}

// operate does one operation on a register, and records it.
func (w *worker) operate(ctx context.Context, in history.Input) {
	o := history.Operation{Client: w.process.id, Input: in, Call: w.load.clock.Now()}
	out, did := w.ask(ctx, in)
	o.Output, o.Return = out, w.load.clock.Now()
	if !did {
		return // it had no effect, and the client learned nothing
	}
	w.load.clock.Add(o)
	if out.Unknown {
		w.process.id = w.load.clock.Client()
		return
	}
	wrote := in.Kind != history.Get && !out.Failed
	switch {
	case wrote:
		w.process.seen[in.Key] = seenVersion{in.New, out.Timestamp}
	default:
		w.process.seen[in.Key] = seenVersion{out.Value, out.Timestamp}
	}
	e := history.Event{Call: o.Call, Return: o.Return, Timestamp: out.Timestamp, Write: wrote, Name: history.Describe(in, out)}
	w.session.add(e)
	w.load.cuts.acknowledged(e)
}

// ask sends the operation to the cluster. did is false if it had no effect.
func (w *worker) ask(ctx context.Context, in history.Input) (out history.Output, did bool) {
	var err error
	var ts client.Timestamp
	key := []byte(in.Key)
	switch in.Kind {
	case history.Get:
		return w.get(ctx, in.Key)
	case history.Put:
		ts, err = w.ks.Put(ctx, key, []byte(in.New.Data))
	case history.Delete:
		ts, err = w.ks.Delete(ctx, key)
	case history.CompareAndSwap:
		// A timestamp names one version, so the history treats a condition on it as one on the value.
		if w.process.byTimestamp = !w.process.byTimestamp; w.process.byTimestamp && in.Old.Exists && w.load.register.versioned {
			at := client.Timestamp(w.process.seen[in.Key].timestamp)
			ts, err = w.ks.Put(ctx, key, []byte(in.New.Data), client.IfTimestamp(at))
			break
		}
		var old []byte
		if in.Old.Exists {
			old = []byte(in.Old.Data)
		}
		ts, err = w.ks.CompareAndSwap(ctx, key, old, []byte(in.New.Data))
	}
	if condition, ok := errors.AsType[*client.ConditionError](err); ok {
		v := history.Value{Exists: condition.Exists, Data: string(condition.Current.Value)}
		return history.Output{Failed: true, Value: v, Timestamp: uint64(condition.Current.Timestamp)}, true
	}
	switch w.load.outcomeOf(in.Kind.String(), err) {
	case acknowledged:
		return history.Output{Timestamp: uint64(ts)}, true
	case ambiguous:
		return history.Output{Unknown: true}, true
	default:
		return history.Output{}, false
	}
}

func (w *worker) get(ctx context.Context, key string) (history.Output, bool) {
	item, err := w.ks.Get(ctx, []byte(key))
	switch {
	case errors.Is(err, client.ErrNotFound):
		return history.Output{}, true
	case err != nil:
		w.load.errors.add("register get", err)
		return history.Output{Unknown: true}, true
	}
	return history.Output{Value: history.Of(string(item.Value)), Timestamp: uint64(item.Timestamp)}, true
}

// finalReads reads every register once more at the end of the history.
func (l *Load) finalReads(ctx context.Context) {
	w := l.clients[0]
	for g := range int(l.register.generations.Load()) {
		for i := range registers {
			w.operate(ctx, history.Input{Key: registerKey(g, i)})
		}
	}
}
