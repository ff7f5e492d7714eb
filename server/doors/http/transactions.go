package httpdoor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/internal/text/duration"
	"github.com/locuskv/locus/txn"
)

// maxSteps bounds the conditions of a transaction, and the operations of each of its branches.
const maxSteps = 1000

// transaction is the body of POST /v1/txn. If all conditions hold, the steps of then are taken, and otherwise the others.
type transaction struct {
	conditions      []condition
	then, otherwise []step
	dry             bool
}

// step is an operation of a transaction.
type step struct {
	op       string
	path     string // in the body, such as then[2]
	expect   string // the digest that its result must have; empty: any
	writes   bool
	key      client.Key // of a get, put, delete or add
	value    []byte
	ttl      time.Duration
	by       int64
	span     client.Span // of a scan
	opts     []client.ReadOption
	keyspace string // of key or span
	typed    *typedOp
}

// verdict is what a transaction has done. It is kept under an Idempotency-Key, so the names of its fields must stay.
type verdict struct {
	Succeeded bool       `json:"s"`
	Results   []result   `json:"r"`
	Refused   *refusedOp `json:"e,omitempty"`
}

// result is that of a step. Records that the transaction has written have no timestamp yet.
type result struct {
	Item client.Item   `json:"i,omitzero"` // of a get
	Scan []client.Item `json:"s,omitzero"` // not nil for a scan
	JSON []byte        `json:"j,omitzero"` // of a typedOp

	// Only a dry run reports these, so they are never kept.
	digest  string
	refused *refusedOp
}

// outcome is the answer to a transaction, without its results.
type outcome struct {
	Succeeded bool   `json:"succeeded"`
	Timestamp string `json:"timestamp,omitempty"` // empty: it has not written
}

// transact runs a transaction. The client makes it serializable, and repeats it after a conflict.
func (d *Door) transact(db *client.DB, w http.ResponseWriter, r *http.Request, o *object) error {
	t := transactionOf(db, o)
	err := o.end()
	if err == nil && (slices.ContainsFunc(t.then, step.mayWrite) || len(t.otherwise) > 0) {
		err = d.checkWanted(r) // it costs a system call, which a read does not need
	}
	if err != nil {
		return err
	}
	read := d.readsOf(r)
	defer read.release()
	if t.dry {
		v, err := t.dryRun(r.Context(), db, read)
		if err == nil {
			writeResults(w, r, dryOutcomeOf(v), v.Results, 0)
		}
		return err
	}
	v, at, err := t.commit(r.Context(), db, read)
	if err != nil {
		return err
	}
	// The timestamp of a transaction that only reads may be as old as the last write of a range, so it is of no use for
	// further reads.
	answer := outcome{Succeeded: v.Succeeded}
	if slices.ContainsFunc(t.branch(v.Succeeded), step.mayWrite) {
		answer.Timestamp = at.String()
	}
	writeResults(w, r, answer, v.Results, at)
	return nil
}

// writeResults answers a transaction. at is the timestamp of its own writes, or 0 after a dry run.
func writeResults(w http.ResponseWriter, r *http.Request, head any, results []result, at client.Timestamp) {
	shown := func(item client.Item) any {
		item.Timestamp = cmp.Or(item.Timestamp, at)
		return recordOrNull(item)
	}
	writeList(w, r, head, "results", results, func(each result) any {
		if each.JSON != nil {
			return json.RawMessage(each.JSON)
		}
		if each.Scan != nil {
			return map[string]any{"records": lists.Map(each.Scan, shown)}
		}
		return shown(each.Item)
	})
}

func (s step) mayWrite() bool { return s.writes }

// commit runs the transaction until it commits. The outcome of an Idempotency-Key is kept with the first key that the
// request may write, whichever branch is taken.
func (t transaction) commit(ctx context.Context, db *client.DB, read *reads) (v verdict, at client.Timestamp, err error) {
	if record := t.loneGet(ctx, db); record != nil {
		return verdict{Succeeded: true, Results: []result{{JSON: record}}}, 0, read.count(client.Item{Value: record})
	}
	steps := slices.Concat(t.then, t.otherwise)
	home := db.Keyspace("default").Key(nil)
	plain := idempotency.Without(ctx)
	switch i := slices.IndexFunc(steps, step.mayWrite); {
	case i < 0 || idempotency.From(ctx) == nil:
		ctx = plain // a read is safe to repeat, and needs no home
	case steps[i].typed == nil:
		home = steps[i].key
	default:
		if home, err = steps[i].typed.home(plain, db); err != nil {
			return v, 0, err
		}
	}
	v, at, err = client.TransactOnce(ctx, home, func(tx *client.Tx) (verdict, error) {
		read.release() // of the attempt before
		return t.run(plain, tx, read)
	})
	if refused, ok := errors.AsType[*refusedOp](err); ok && refused.Refusal.Final() {
		// The run's writes are discarded, so it takes another commit to keep a delayed copy from succeeding (rule B8).
		v, at, err = client.TransactOnce(ctx, home, func(*client.Tx) (verdict, error) { return verdict{Refused: refused}, nil })
	}
	if v.Refused != nil {
		err = v.Refused
	}
	return v, at, err
}

// branch returns the steps that are taken if the conditions hold, or if they don't.
func (t transaction) branch(succeeded bool) []step {
	if succeeded {
		return t.then
	}
	return t.otherwise
}

// run makes one attempt.
func (t transaction) run(ctx context.Context, tx *client.Tx, read *reads) (v verdict, err error) {
	if v.Succeeded, err = allHold(ctx, tx, read, t.conditions); err != nil {
		return v, err
	}
	steps := t.branch(v.Succeeded)
	v.Results = make([]result, len(steps))
	for i, taken := 0, 0; i < len(steps); i++ {
		if i == taken {
			n, err := takeSteps(tx, read, steps[i:], v.Results[i:])
			if err != nil {
				return v, err
			}
			taken += n
		}
		if err := t.settle(steps[i], &v.Results[i]); err != nil {
			return v, err
		}
	}
	return v, nil
}

// takeSteps takes the first step, or all leading gets together, and returns their number. A final refusal is a result.
func takeSteps(tx *client.Tx, read *reads, steps []step, results []result) (n int, err error) {
	switch s := steps[0]; s.op {
	case "put":
		tx.Put(s.key, s.value, client.TTL(s.ttl))
	case "delete":
		tx.Delete(s.key)
	case "add":
		tx.Add(s.key, s.by)
	default:
		n, err = takeReads(tx, tx.Portable(), read, steps, results)
		if refused, ok := errors.AsType[*refusedOp](err); ok && refused.Refusal.Final() {
			results[0].refused, err = refused, nil
		}
		return n, err
	}
	return 1, nil
}

// reader is a transaction or a view.
type reader interface {
	GetMany(...client.Key) ([]client.Item, error)
	Scan(client.Span, ...client.ReadOption) iter.Seq2[client.Item, error]
}

// takeReads is takeSteps for the steps that have a result. Typed operations use portable, which stands for tx.
func takeReads(tx reader, portable txn.Tx, read *reads, steps []step, results []result) (n int, err error) {
	switch s := steps[0]; s.op {
	case "scan":
		results[0].Scan, err = read.collect(tx.Scan(s.span, s.opts...))
	case "get":
		var wanted []client.Key
		for ; n < len(steps) && steps[n].op == "get"; n++ {
			wanted = append(wanted, steps[n].key)
		}
		items, err := getAll(tx, read, wanted)
		for i, item := range items {
			results[i].Item = item
		}
		return n, err
	default:
		results[0].JSON, err = s.typed.run(portable, read)
	}
	return 1, err
}

func getAll(tx reader, read *reads, wanted []client.Key) ([]client.Item, error) {
	return readAll(read, wanted, func(some []client.Key) ([]client.Item, error) { return tx.GetMany(some...) })
}

// keyspacesOf returns a function that takes the keyspace of a step or a condition. The default is that of the body.
func keyspacesOf(db *client.DB, body *object) func(*object) *client.Keyspace {
	common, inCommon := body.text("keyspace")
	return func(o *object) *client.Keyspace {
		name, given := o.text("keyspace")
		if !given {
			name = common
		}
		if !given && !inCommon {
			o.must("keyspace", "given, unless the transaction has a keyspace")
		}
		return db.Keyspace(name)
	}
}

// transactionOf takes the fields of the body. It checks both branches, so that a mistake does not wait for a rare one.
func transactionOf(db *client.DB, body *object) transaction {
	keyspaceOf := keyspacesOf(db, body)
	steps := func(o *object) step { return stepOf(o, keyspaceOf) }
	dry, _ := body.flag("dry_run")
	return transaction{
		dry:        dry,
		conditions: objectsOf(body, "if", maxSteps, func(o *object) condition { return conditionOf(o, keyspaceOf) }),
		then:       objectsOf(body, "then", maxSteps, steps),
		otherwise:  objectsOf(body, "else", maxSteps, steps),
	}
}

func keyOf(o *object, ks *client.Keyspace) client.Key {
	key, _ := o.bytes("key")
	return ks.Key(o.checkKey("key", key))
}

func stepOf(o *object, keyspaceOf func(*object) *client.Keyspace) step {
	expect, expects := o.text("expect")
	if expects && expect == "" {
		o.must("expect", "a digest that a dry run has returned")
	}
	s := step{op: o.optional("op"), path: o.path, expect: expect}
	if strings.Contains(s.op, ".") {
		op := txops.Op{Op: s.op}
		if txops.Known(s.op) && !strings.HasPrefix(s.op, "table.") {
			op.Keyspace = keyspaceOf(o).Name()
		}
		s.typed, s.writes = typedOpOf(o, op), op.Writes()
		return s
	}
	ks := keyspaceOf(o)
	s.keyspace = ks.Name()
	switch s.op {
	default:
		o.must("op", `one of "get", "scan", "put", "delete", "add", or an operation such as "table.insert"`)
	case "get", "delete":
	case "scan":
		limit := o.count("limit", 1)
		if limit == 0 {
			o.must("limit", "given for a scan")
		}
		s.span, s.opts = pageOf(ks, o), []client.ReadOption{client.Limit(limit)}
		if reverse, _ := o.flag("reverse"); reverse {
			s.opts = append(s.opts, client.Reverse())
		}
		return s
	case "add":
		var err error
		if s.by, err = strconv.ParseInt(string(o.take("by")), 10, 64); err != nil {
			o.must("by", "an integer of up to 64 bits")
		}
	case "put":
		var given bool
		if s.value, given = o.bytes("value"); !given {
			o.must("value", "given for a put")
		}
		o.checkLength("value", s.value, keys.MaxValueLen)
		if text, given := o.text("ttl"); given {
			var err error
			if s.ttl, err = duration.Parse(text); err != nil || s.ttl <= 0 {
				o.must("ttl", "a duration such as 30m or 1h30m")
			}
		}
	}
	s.key, s.writes = keyOf(o, ks), s.op != "get"
	return s
}
