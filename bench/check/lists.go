package check

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/locuskv/locus/bench/functions/native"
	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/client"
)

// Lists are replaced by new ones after a number of operations, so that they stay at about a dozen numbers. The value of
// a list has its numbers in decimal, each followed by a space.
const (
	listPrefix          = "l/"
	listsPerKeyspace    = 4
	opsOfListGeneration = 128
)

// listsOf returns the lists of a generation. The generation comes last in a key, so that each has lists in all ranges.
func listsOf(generation int) []place {
	var out []place
	for i := range len(txnKeyspaces) * listsPerKeyspace {
		out = append(out, place{i / listsPerKeyspace, fmt.Sprintf("%s%d/%06d", listPrefix, i%listsPerKeyspace, generation)})
	}
	return out
}

// generation returns the newest generation of lists.
func (t *transactions) generation() int { return int(t.begun.Load() / opsOfListGeneration) }

// readStep returns the step that has read a list's value.
func readStep(p place, value string) (history.Step, error) {
	s := history.Step{Key: p.String()}
	for field := range strings.FieldsSeq(value) {
		n, err := strconv.ParseUint(field, 10, 64)
		if err != nil {
			return s, violates(s.Key, "the list %s holds %q", p, value)
		}
		s.List = append(s.List, n)
	}
	return s, nil
}

// record adds a transaction to the history, unless it has no steps.
func (t *transactions) record(x history.Transaction) {
	if len(x.Steps) == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.history = append(t.mu.history, x)
}

// recordView records the reads of one snapshot. A snapshot is fresh and serializable, but of two concurrent writes it may
// have only the later one. So the history gets the reads list by list, and views returns them together.
func (t *transactions) recordView(x history.Transaction) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.views = append(t.mu.views, x)
	for step := range slices.Chunk(x.Steps, 1) {
		x.Steps = step
		t.mu.history = append(t.mu.history, x)
	}
}

// views returns the history with whole snapshots, as evidence.Run.Views has it. REQUIRES: the load has stopped.
func (t *transactions) views() []history.Transaction {
	all := slices.Clone(t.mu.views)
	for _, x := range t.recorded() {
		if len(appendsOf(x.Steps)) > 0 {
			all = append(all, x)
		}
	}
	return all
}

// recorded returns the history, which the caller must not modify.
func (t *transactions) recorded() []history.Transaction {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clip(t.mu.history)
}

// useLists does one random operation on lists: a get, a snapshot of all, a read of several, or a transaction of up to
// four steps. HTTP and the app take a share of the turns.
func (w *worker) useLists(ctx context.Context, id, _ int, rng *rand.Rand) {
	defer w.load.sleep(leastBetweenTransactions)
	t := w.load.transactions
	generation := int(t.begun.Add(1) / opsOfListGeneration)
	lists := listsOf(generation)
	x := history.Transaction{Client: id + 1, Call: w.load.clock.Now()}
	if t.rows != nil && rng.IntN(2) == 0 {
		w.useRoutes(ctx, x, generation, rng)
		return
	}
	switch p := rng.IntN(100); {
	case p < 10:
		x.Via = viaGet
		w.readLists(x, readerWith(ctx, w.db, client.Linearizable()).value, lists[rng.IntN(len(lists)):][:1], t.record)
	case p < 17:
		s, err := w.db.Snapshot(ctx)
		if err != nil {
			w.load.errors.add("snapshot of lists", err)
			return
		}
		x.Via = viaSnapshot
		w.readLists(x, readerWith(ctx, w.db, client.AtTimestamp(s.Timestamp())).value, lists, t.recordView)
	case p < 35:
		w.readSeveralLists(ctx, x, lists, rng)
	case p < 45 && t.atHome:
		lists = lists[2*rng.IntN(len(lists)/2):][:1+rng.IntN(2)] // neighbours share a range unless it has been split between them
		w.callOnLists(ctx, x, native.ListsProcedure+native.AtHome, lists[0], planSteps(lists, rng))
	case p < 58 && t.native:
		w.callOnLists(ctx, x, native.ListsProcedure, lists[rng.IntN(len(lists))], planSteps(lists, rng))
	default:
		w.transactInGo(ctx, x, planTransaction(lists, rng), rng.IntN(3) == 0)
	}
}

func planTransaction(lists []place, rng *rand.Rand) listPlan {
	return listPlan{steps: planSteps(lists, rng), givesUp: rng.IntN(8) == 0}
}

func planSteps(lists []place, rng *rand.Rand) (steps []plannedStep) {
	for range 1 + rng.IntN(4) {
		steps = append(steps, plannedStep{lists[rng.IntN(len(lists))], rng.IntN(2) == 0})
	}
	return steps
}

// readSeveralLists reads lists of several ranges with one call. All but a view are linearizable.
func (w *worker) readSeveralLists(ctx context.Context, x history.Transaction, lists []place, rng *rand.Rand) {
	found, newest := make(map[place]string), readerWith(ctx, w.db, client.Linearizable())
	first := rng.IntN(len(txnKeyspaces)) * listsPerKeyspace
	record := w.load.transactions.record
	x.Via = viaGet
	var err error
	switch rng.IntN(4) {
	case 0:
		lists = lists[first:][:listsPerKeyspace]
		err = newest.byGetMany(lists, found)
	case 1:
		lists = lists[first+1:][:2] // a range begins between these
		err = newest.byScan(lists[0].keyspace, lists[0].keyspaceIn(w.db).Span([]byte(lists[0].key), []byte(lists[1].key+"\x00")), found)
	case 2:
		lists = lists[rng.IntN(len(lists)):]
		x.Via = viaSnapshot
		record = w.load.transactions.recordView
		_, err = w.db.View(ctx, func(tx *client.ReadTx) error { return readerIn(w.db, tx).byGetMany(lists, found) })
	default:
		lists = lists[rng.IntN(len(lists)-2):][:3]
		x.Via = viaGo
		_, err = w.db.Transact(ctx, func(tx *client.Tx) error { return readerIn(w.db, tx).byGetMany(lists, found) })
	}
	if err != nil {
		w.load.errors.add("reading several lists", err)
		return
	}
	w.readLists(x, func(p place) (string, error) { return found[p], nil }, lists, record)
}

// readLists reads lists outside of a transaction, and records that as the steps of x.
func (w *worker) readLists(x history.Transaction, get getList, lists []place, record func(history.Transaction)) {
	for _, p := range lists {
		_, step, err := get.step(p)
		if err != nil {
			w.load.errors.add("reading lists by "+x.Via, err)
			w.load.failOnViolation(err)
			return
		}
		x.Steps = append(x.Steps, step)
	}
	x.Return = w.load.clock.Now()
	record(x)
	w.load.transactions.count(func(c *TransactionCounts) { c.ListReads++; c.Routes.add(x.Via) })
}

// getList and putList read and write the value of a list.
type (
	getList func(place) (string, error)
	putList func(place, string) error
)

func (r reader) value(p place) (string, error) { return valueOf(r.get(p)) }

func (get getList) step(p place) (value string, step history.Step, err error) {
	if value, err = get(p); err == nil {
		step, err = readStep(p, value)
	}
	return value, step, err
}

// listPlan is what each run of a transaction's function does.
type listPlan struct {
	steps   []plannedStep
	givesUp bool // it returns an error after the steps
}

// plannedStep reads a list, and may then append to it.
type plannedStep struct {
	list    place
	appends bool
}

// transactInGo runs a plan as a transaction of the Go client. If it reserves, it reads plain keys with GetForUpdate.
func (w *worker) transactInGo(ctx context.Context, x history.Transaction, plan listPlan, reserves bool) {
	rows := w.load.transactions.rows
	x.Via = viaGo
	w.transactLists(x, plan, func(f func(getList, putList) error) (client.Timestamp, outcome, error) {
		return w.transact(ctx, "transaction on lists", func(tx *client.Tx) error {
			return f(func(p place) (string, error) {
				switch {
				case p.keyspace == inApp:
					return numbersOf(rows.Get(tx.Portable(), p.shard(), p.key))
				case reserves:
					return valueOf(tx.GetForUpdate(p.in(w.db)))
				}
				return valueOf(tx.Get(p.in(w.db)))
			}, func(p place, value string) error {
				if p.keyspace == inApp {
					return rows.Put(tx.Portable(), p.row(value))
				}
				tx.Put(p.in(w.db), []byte(value))
				return nil
			})
		})
	})
}

// transactor runs f as a transaction, again after each conflict. The timestamp is 0 if the Go client has not seen it.
type transactor func(f func(getList, putList) error) (client.Timestamp, outcome, error)

// transactLists runs a transaction, and records it with the client, call and route of x. Each run of the function appends
// numbers of its own, so that the checker notices the effect of any run but the last.
func (w *worker) transactLists(x history.Transaction, plan listPlan, transact transactor) {
	t := w.load.transactions
	var discarded []history.Step
	at, o, err := transact(func(get getList, put putList) error {
		discarded, x.Steps = append(discarded, appendsOf(x.Steps)...), nil
		for _, s := range plan.steps {
			value, step, err := get.step(s.list)
			if err != nil {
				return err
			}
			x.Steps = append(x.Steps, step)
			if s.appends {
				n := t.number.Add(1)
				x.Steps = append(x.Steps, history.Step{Key: step.Key, Append: n})
				if err := put(s.list, fmt.Sprintf("%s%d ", value, n)); err != nil {
					return err
				}
			}
		}
		if plan.givesUp {
			return errGiveUp
		}
		return nil
	})
	x.Return = w.load.clock.Now()
	switch {
	case errors.Is(err, errGiveUp): // what the function has read must have been true at one moment (T14)
		discarded, x.Steps = append(discarded, appendsOf(x.Steps)...), firstReads(x.Steps)
		t.count(func(c *TransactionCounts) { c.ListReads++; c.Routes.add(x.Via) })
	case o == refused:
		discarded, x.Steps = append(discarded, appendsOf(x.Steps)...), nil
	case o == ambiguous:
		x.Outcome = history.Indeterminate
	case len(appendsOf(x.Steps)) == 0:
		t.count(func(c *TransactionCounts) { c.ListReads++; c.Routes.add(x.Via) })
	default:
		w.wrote(history.Event{Call: x.Call, Return: x.Return, Timestamp: uint64(at), Write: true, Name: "transaction on lists"})
		t.count(func(c *TransactionCounts) { c.Appends++; c.Routes.add(x.Via) })
	}
	t.record(x)
	x.Steps, x.Outcome = discarded, history.Aborted
	t.record(x)
}

func appendsOf(steps []history.Step) []history.Step {
	return slices.DeleteFunc(slices.Clone(steps), func(s history.Step) bool { return s.Append == 0 })
}

// firstReads returns the first step on each key, which is a read that has none of the run's own appends.
func firstReads(steps []history.Step) []history.Step {
	var out []history.Step
	for _, s := range steps {
		if !slices.ContainsFunc(out, func(x history.Step) bool { return x.Key == s.Key }) {
			out = append(out, s)
		}
	}
	return out
}
