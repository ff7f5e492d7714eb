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
			if c.Procedures++; strings.HasSuffix(name, native.AtHome) {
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

// callOnLists runs steps as the named procedure, and records them with the client and call of x. All runs append the same
// numbers, so a second commit shows as a duplicate.
func (w *worker) callOnLists(ctx context.Context, x history.Transaction, name string, home place, plan []plannedStep) {
	t := w.load.transactions
	steps := make([]native.ListStep, len(plan))
	for i, s := range plan {
		if steps[i].List = s.list.portable(w.load.scratch); s.appends {
			steps[i].Append = t.number.Add(1)
		}
	}
	r, o := callProcedure[[]string](ctx, w, name, home, steps)
	switch x.Return = w.load.clock.Now(); {
	case o == ambiguous:
		x.Outcome = history.Indeterminate
	case o == refused:
		x.Outcome = history.Aborted
	case len(r.Value) != len(plan):
		w.load.fail(violates(home.String(), "a procedure of %d steps returned %q", len(plan), r.Value))
		return
	}
	for i, s := range plan {
		if o == acknowledged {
			read, err := readStep(s.list, r.Value[i])
			w.load.failOnViolation(err)
			x.Steps = append(x.Steps, read)
		}
		if s.appends {
			x.Steps = append(x.Steps, history.Step{Key: s.list.String(), Append: steps[i].Append})
		}
	}
	t.record(x)
}
