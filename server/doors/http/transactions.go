package httpdoor

import (
	"bytes"
	"cmp"
	"net/http"
	"slices"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/duration"
	"github.com/locuskv/locus/internal/keys"
)

// maxSteps bounds the conditions of a transaction, and the operations of each of its branches.
const maxSteps = 1000

// transaction is the body of POST /v1/txn. If all conditions hold, the steps of then are taken, and otherwise the others.
type transaction struct {
	conditions      []condition
	then, otherwise []step
}

// condition is about the record that a key has before the transaction.
type condition struct {
	key   client.Key
	holds func(client.Item) bool // the item has no value if there is no record
}

// step is an operation of a transaction.
type step struct {
	op    string // get, put or delete
	key   client.Key
	value []byte
	ttl   time.Duration
}

// outcome is the answer to a transaction, without its results.
type outcome struct {
	Succeeded bool   `json:"succeeded"`
	Timestamp string `json:"timestamp,omitempty"` // empty: it has not written
}

// transact runs a transaction. DB.Transact makes it serializable, and repeats it after a conflict.
func (d *Door) transact(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	if r.Header.Values("Idempotency-Key") != nil {
		return invalid(`a transaction takes no Idempotency-Key: to repeat it safely, let it put a key of your own on the condition "exists": false`)
	}
	o, release, err := d.object(w, r)
	defer release()
	if err != nil {
		return err
	}
	t := transactionOf(db, o)
	if err := cmp.Or(o.end(), d.checkWanted(r)); err != nil {
		return err
	}
	var (
		answer  outcome
		results []client.Item
	)
	read := d.readsOf(r)
	defer read.release()
	at, err := db.Transact(r.Context(), func(tx *client.Tx) (err error) {
		read.release() // of the attempt before
		answer.Succeeded, results, err = t.run(tx, read)
		return err
	})
	if err != nil {
		return err
	}
	// The timestamp of a transaction that only reads may be as old as the last write of a range, so it is of no use for
	// further reads.
	if slices.ContainsFunc(t.branch(answer.Succeeded), func(s step) bool { return s.op != "get" }) {
		answer.Timestamp = at.String()
	}
	for i := range results {
		results[i].Timestamp = cmp.Or(results[i].Timestamp, at) // the transaction's own writes had none yet
	}
	writeRecords(w, r, answer, "results", results)
	return nil
}

// branch returns the steps that are taken if the conditions hold, or if they don't.
func (t transaction) branch(succeeded bool) []step {
	if succeeded {
		return t.then
	}
	return t.otherwise
}

// run makes one attempt. It returns an item for each step that was taken, which has a value only if a get found a record.
func (t transaction) run(tx *client.Tx, read *reads) (succeeded bool, results []client.Item, err error) {
	get := func(some []client.Key) ([]client.Item, error) { return tx.GetMany(some...) }
	var wanted []client.Key
	for _, c := range t.conditions {
		wanted = append(wanted, c.key)
	}
	items, err := readAll(read, wanted, get)
	if err != nil {
		return false, nil, err
	}
	succeeded = true
	for i, c := range t.conditions {
		succeeded = succeeded && c.holds(items[i])
	}
	steps := t.branch(succeeded)
	wanted = nil
	for i, s := range steps {
		items = []client.Item{{}}
		switch s.op {
		case "put":
			tx.Put(s.key, s.value, client.TTL(s.ttl))
		case "delete":
			tx.Delete(s.key)
		default:
			if wanted = append(wanted, s.key); i+1 < len(steps) && steps[i+1].op == "get" {
				continue // consecutive gets are sent together
			}
			if items, err = readAll(read, wanted, get); err != nil {
				return false, nil, err
			}
			wanted = nil
		}
		results = append(results, items...)
	}
	return succeeded, results, nil
}

// transactionOf takes the fields of the body. It checks both branches, so that a mistake does not wait for a rare one.
func transactionOf(db *client.DB, body *object) transaction {
	common, inCommon := body.text("keyspace")
	keyOf := func(o *object) client.Key {
		name, given := o.text("keyspace")
		if !given {
			name = common
		}
		if !given && !inCommon {
			o.must("keyspace", "given, unless the transaction has a keyspace")
		}
		key, _ := o.bytes("key")
		return db.Keyspace(name).Key(o.checkKey("key", key))
	}
	steps := func(o *object) step { return stepOf(o, keyOf(o)) }
	return transaction{
		conditions: objectsOf(body, "if", maxSteps, func(o *object) condition { return condition{keyOf(o), testOf(o)} }),
		then:       objectsOf(body, "then", maxSteps, steps),
		otherwise:  objectsOf(body, "else", maxSteps, steps),
	}
}

// comparisons say for each operator whether it holds if the record's side is less, equal and greater.
var comparisons = map[string][3]bool{
	"==": {false, true, false}, "!=": {true, false, true},
	"<": {true, false, false}, "<=": {true, true, false},
	">": {false, false, true}, ">=": {false, true, true},
}

// testOf takes what a condition asks of a record. No comparison holds for a key without a record.
func testOf(o *object) func(client.Item) bool {
	exists, byExistence := o.flag("exists")
	value, byValue := o.bytes("value")
	at := o.timestamp("timestamp")
	operator := o.choice("compare", "==", "!=", "<", "<=", ">", ">=")
	holds := comparisons[cmp.Or(operator, "==")]
	_ = o.end() // a misspelled field is the better explanation
	switch {
	case byExistence && !byValue && at == 0:
		if operator != "" {
			o.fail("compare applies to value and timestamp, not to exists")
		}
		return func(item client.Item) bool { return (item.Value != nil) == exists }
	case byValue && !byExistence && at == 0:
		return func(item client.Item) bool { return item.Value != nil && holds[1+bytes.Compare(item.Value, value)] }
	case at != 0 && !byExistence && !byValue:
		return func(item client.Item) bool { return item.Value != nil && holds[1+cmp.Compare(item.Timestamp, at)] }
	}
	o.fail("a condition must have exactly one of exists, value and timestamp")
	return nil
}

func stepOf(o *object, key client.Key) step {
	s := step{op: o.choice("op", "get", "put", "delete"), key: key}
	if s.op == "" {
		o.must("op", `one of "get", "put", "delete"`)
	}
	if s.op != "put" {
		return s
	}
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
	return s
}
