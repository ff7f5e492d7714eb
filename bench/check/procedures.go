package check

import (
	"context"
	"strings"

	"github.com/locuskv/locus/bench/functions/native"
	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/txn"
)

func (p place) portable(s scratch) txn.Key {
	return txn.Key{Keyspace: s.name(txnKeyspaces[p.keyspace]), Key: []byte(p.key)}
}

// callProcedure calls a procedure, and counts its outcome.
func callProcedure[Out any](ctx context.Context, w *worker, name string, home place, in any) (client.Result[Out], outcome) {
	r, err := client.NewFunc[any, Out](name).Do(ctx, home.keyspaceIn(w.db).Home([]byte(home.key)), in)
	o := w.load.outcomeOf(name, err)
	w.load.transactions.count(func(c *TransactionCounts) {
		switch o {
		case acknowledged:
			c.Procedures++
			if strings.HasSuffix(name, native.AtHome) {
				c.HomeProcedures++
			}
		case ambiguous:
			c.Ambiguous++
		default:
			c.Refused++
		}
	})
	return r, o
}

// callOnLists runs steps as the named native procedure.
func (w *worker) callOnLists(ctx context.Context, x history.Transaction, name string, home place, plan []plannedStep) {
	numbers := w.load.transactions.numbersFor(plan)
	steps := make([]native.ListStep, len(plan))
	for i, s := range plan {
		steps[i] = native.ListStep{List: s.list.portable(w.load.scratch), Append: numbers[i]}
	}
	r, o := callProcedure[[]string](ctx, w, name, home, steps)
	x.Via = viaNative
	w.recordCall(x, plan, numbers, r.Value, o, w.load.transactions.record)
}

// numbersFor returns the number that each step of a procedure appends, or 0. All runs of a call append the same numbers,
// so a second commit shows as a duplicate.
func (t *transactions) numbersFor(plan []plannedStep) []uint64 {
	numbers := make([]uint64, len(plan))
	for i, s := range plan {
		if s.appends {
			numbers[i] = t.number.Add(1)
		}
	}
	return numbers
}

// recordCall records a call with the client, call and route of x. If it was acknowledged, found has what each step read.
func (w *worker) recordCall(x history.Transaction, plan []plannedStep, numbers []uint64, found []string, o outcome, record func(history.Transaction)) {
	x.Return = w.load.clock.Now()
	switch {
	case o == ambiguous:
		x.Outcome = history.Indeterminate
	case o == refused:
		x.Outcome = history.Aborted
	case len(found) != len(plan):
		w.load.fail(violates(plan[0].list.String(), "a call of %d steps returned %q", len(plan), found))
		return
	default:
		w.load.transactions.count(func(c *TransactionCounts) { c.Routes.add(x.Via) })
	}
	for i, s := range plan {
		if o == acknowledged {
			read, err := readStep(s.list, found[i])
			w.load.failOnViolation(err)
			x.Steps = append(x.Steps, read)
		}
		if s.appends {
			x.Steps = append(x.Steps, history.Step{Key: s.list.String(), Append: numbers[i]})
		}
	}
	record(x)
}
