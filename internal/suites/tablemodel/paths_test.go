//go:build integration

package tablemodel

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/internal/suites/tablemodel/testdata/interpreter"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
)

// world is a node on which one path runs all scenarios. They replace each other's tables under the same names.
type world struct {
	t    *testing.T
	db   *client.DB
	door *door
}

func inWorld(t *testing.T, test func(*world), options ...locustest.Option) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, options...)
		test(&world{t, c.DB, newDoor(t, "http://"+c.Nodes[0].HTTPAddr(), &http.Transport{DialContext: dialer(c)})})
	})
}

var scenarios = sync.OnceValue(func() (all []scenario) {
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		all = append(all, newScenario(seed))
	}
	return all
})

// runner runs a step on a path, and returns the JSON of an interpreter.Outcome.
type runner func(scenario, step) (raw, error)

// play runs a scenario, compares its results with the model, and returns the notes of each step.
func (w *world) play(s scenario, run runner) (notes [][]string) {
	w.t.Log(s)
	for i, step := range s.steps {
		if step.Ops[0].Op == "define" {
			compare(w.t, s.steps, i, encode(w.door.run(step)))
			notes = append(notes, nil)
			continue
		}

		text, err := run(s, step)
		require.NoError(w.t, err, "step %d", i)
		outcome := decode[struct {
			Results raw
			Notes   []string
		}](text)
		compare(w.t, s.steps, i, outcome.Results)
		notes = append(notes, comparableNotes(s, outcome.Notes))
	}

	require.JSONEq(w.t, `{"count":0,"problems":[]}`, string(w.door.ask("POST /v1/tables/"+s.table+"/check", nil)))
	require.Equal(w.t, "null", string(w.door.ask("DELETE /v1/tables/"+s.table, nil)))
	return notes
}

var indexDuplicate = regexp.MustCompile(`^(duplicate \[\w+\]) .*`)

// pageCursor matches the cursor in a note. Only functions seal their cursors.
var pageCursor = regexp.MustCompile(`^(page \d+ )\S+$`)

// comparableNotes removes from notes what may depend on the path.
func comparableNotes(s scenario, notes []string) []string {
	notes = convert(notes, func(note string) string {
		if s.confined { // a confined function is not told which record has the values
			note = indexDuplicate.ReplaceAllString(note, "$1")
		}
		note = pageCursor.ReplaceAllString(note, "${1}CURSOR")
		note = strings.TrimSuffix(note, "; start again without a cursor")

		// A message quotes a value as it was sent, and JavaScript spells values in its own way.
		words := strings.Split(note, " ")
		for i, word := range words {
			if json.Valid([]byte(word)) {
				words[i] = canonical(raw(word))
			}
		}
		return strings.Join(words, " ")
	})
	slices.Sort(notes) // some paths read all pages before a loop begins
	return notes
}

// reference has the notes of each seed in the transactions of the Go client.
var reference = make(map[uint64][][]string)

// checkPath runs scenarios on a path. It compares their results with the model, and their notes with the reference.
// start returns the path's runner, and a function that checks after each scenario which way its steps have taken.
func checkPath(t *testing.T, all []scenario, start func(*world) (runner, func(scenario)), options ...locustest.Option) {
	if len(reference) < int(*seeds) {
		inWorld(t, func(w *world) {
			for _, s := range scenarios() {
				reference[s.seed] = w.play(s, w.inTransaction)
			}
		})
	}

	inWorld(t, func(w *world) {
		run, checkWay := start(w)
		for _, s := range all {
			for i, notes := range w.play(s, run) {
				require.Equal(w.t, reference[s.seed][i], notes, "step %d: %.2000s", i, encode(s.steps[i]))
			}
			checkWay(s)
		}
	}, options...)
}

// interpret runs a step with the interpreter in Go.
func interpret(p interpreter.Path, s step) (raw, error) {
	outcome, err := p.Run(decode[interpreter.Step](encode(s)))
	return encode(outcome), err
}

func (w *world) inTransaction(_ scenario, s step) (outcome raw, err error) {
	err = tableclient.Runner(w.db).Transact(w.t.Context(), func(tx txn.Tx) (err error) {
		outcome, err = interpret(interpreter.In(tx), s)
		return err
	})
	return outcome, err
}

// usage returns how many calls of the functions have finished at home, and how many elsewhere.
func (w *world) usage(matches func(name string) bool) (atHome, away int) {
	report, err := w.db.FunctionStats(w.t.Context(), "")
	require.NoError(w.t, err)
	for _, f := range report.Functions {
		if matches(f.Name) {
			atHome += int(f.Calls)
			for _, n := range f.LeftHome {
				atHome -= int(n)
				away += int(n)
			}
		}
	}
	return atHome, away
}

// meter returns a function that returns the usage since its previous call.
func (w *world) meter(matches func(name string) bool) func() (atHome, away int) {
	var homeBefore, awayBefore int
	return func() (int, int) {
		atHome, away := w.usage(matches)
		atHome -= homeBefore
		away -= awayBefore
		homeBefore += atHome
		awayBefore += away
		return atHome, away
	}
}

// checkListsAtHome returns a check that the built-in view has served pages, unless the table is plain.
func (w *world) checkListsAtHome() func(scenario) {
	used := w.meter(func(name string) bool { return name == txops.ListView })
	return func(s scenario) {
		atHome, away := used()
		assert.Equal(w.t, s.name != "plain", atHome > 0, "%v", s)
		assert.Zero(w.t, away, "%v", s)
	}
}

func TestPathsOfClients(t *testing.T) {
	t.Run("Go outside transactions", func(t *testing.T) {
		checkPath(t, scenarios(), func(w *world) (runner, func(scenario)) {
			return separately(w.outsideTransaction), w.checkListsAtHome()
		})
	})
	t.Run("HTTP routes", func(t *testing.T) {
		checkPath(t, scenarios(), func(w *world) (runner, func(scenario)) {
			return separately(w.byRoute), w.checkListsAtHome()
		})
	})
	t.Run("HTTP transactions", func(t *testing.T) {
		checkPath(t, scenarios(), func(w *world) (runner, func(scenario)) {
			return separately(w.byTxn), func(scenario) {}
		})
	})
}

// separately returns the runner of a path on which each operation is a transaction of its own.
func separately(do func(interpreter.Op) (any, error)) runner {
	return func(_ scenario, s step) (raw, error) { return interpret(interpreter.Path{Do: do, Separate: true}, s) }
}

// outsideTransaction runs an operation as package tabledb and the commands do.
func (w *world) outsideTransaction(o interpreter.Op) (any, error) {
	ctx := w.t.Context()
	table, err := tables.Open(o.Table)
	check(err)
	var parsed txops.Op
	check(txops.Parse(o.JSON(), &parsed))

	switch {
	case parsed.Writes():
		results, err := tableclient.Write(ctx, w.db, parsed)
		if err != nil {
			return nil, interpreter.Refused(err)
		}
		return results[0], nil
	case o.Op == "get":
		record, err := tableclient.GetAt(ctx, w.db, 0, table, o.Index, interpreter.Values(o.Key))
		if errors.Is(err, tables.ErrNotFound) {
			return nil, nil
		}
		return raw(record), interpreter.Refused(err)
	}

	var result any
	err = tableclient.ReadTable(ctx, w.db, 0, table, func(r txn.Reader) (err error) {
		result, err = interpreter.In(r).Do(o)
		return err
	})
	if o.Op == "list" {
		if page := tableclient.ListAtHome(ctx, w.db, 0, table, o.Query()); page != nil {
			require.NoError(w.t, err)
			require.Equal(w.t, string(result.(raw)), string(page), "%s", o.JSON())
		}
	}
	return result, err
}

// request returns the body of a successful response, or else a *interpreter.Refusal.
func (w *world) request(request string, body any) (raw, error) {
	text := w.door.ask(request, body)
	var refusal interpreter.Refusal
	if json.Unmarshal(text, &refusal) == nil && refusal.Code != "" {
		refusal.Message = strings.TrimPrefix(refusal.Message, "then[0]: ")
		return nil, &refusal
	}
	return text, nil
}

func (w *world) byTxn(o interpreter.Op) (any, error) {
	text, err := w.request("POST /v1/txn", row{"then": []any{o.JSON()}})
	if err != nil {
		return nil, err
	}
	return decode[response](text).Results[0], nil
}

// byRoute uses the routes for records. It leaves to byTxn what they lack, and the keys that are not the same as text.
func (w *world) byRoute(o interpreter.Op) (any, error) {
	path := "/v1/tables/" + o.Table + "/record"
	key := url.Values{"key": convert(o.Key, unquoted)}
	if slices.ContainsFunc(o.Key, func(v raw) bool { return slices.Contains(untextual, string(v)) }) {
		return w.byTxn(o)
	}

	switch o.Op {
	case "insert":
		return w.request("POST "+path+"s", o.Record)
	case "put":
		return w.request("PUT "+path+"s", o.Record)
	case "replace_fields":
		key.Set("replace", "true")
		fallthrough
	case "update":
		return w.request("PATCH "+path+"?"+key.Encode(), o.Set)
	case "get":
		key.Set("index", o.Index)
		record, err := w.request("GET "+path+"?"+key.Encode(), nil)
		if r, ok := err.(*interpreter.Refusal); ok && r.Code == txops.CodeNotFound {
			return nil, nil
		}
		return record, err
	case "list":
		parameters := parametersOf(decode[map[string]raw](encode(o.Selection)), o.Equal)
		return w.request("GET "+path+"s?"+parameters.Encode(), nil)
	}
	return w.byTxn(o)
}
