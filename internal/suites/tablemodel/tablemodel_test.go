//go:build integration

package tablemodel

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/suites/tablemodel/testdata/interpreter"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

var (
	firstSeed = flag.Uint64("first-seed", 0, "the first seed of the model tests")
	seeds     = flag.Uint64("seeds", 12, "the number of seeds")
)

// sizeOf alternates between small tables, which can have unique indexes, and tables of several pages.
func sizeOf(seed uint64) int { return []int{20, 140}[seed%2] }

func TestModel(t *testing.T) {
	accesses := make(map[bool]int)
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				steps := generate(seed, "model", sizeOf(seed))
				procedure := udf.Procedure("step", func(_ context.Context, tx txn.Tx, i int) ([]any, error) {
					return transact(tx, steps[i])
				}, udf.Keyspaces("model*"))
				c := locustest.New(t, locustest.Functions(udf.Inline(procedure)))
				door := newDoor(t, "http://"+c.Nodes[0].HTTPAddr(), &http.Transport{DialContext: dialer(c)})
				door.accesses = accesses
				for i, s := range steps {
					var got any
					var err error
					switch {
					case !s.Transaction:
						got = door.run(s)
					case i%2 == 0:
						got, err = client.NewFunc[int, raw]("step").Call(t.Context(), c.DB.Keyspace("model").Home([]byte("home")), i)
					default:
						err = tableclient.Runner(c.DB).Transact(t.Context(), func(tx txn.Tx) (err error) {
							got, err = transact(tx, s)
							return err
						})
					}
					require.NoError(t, err, "step %d", i)
					compare(t, steps, i, encode(got))
				}
				require.JSONEq(t, `{"count":0,"problems":[]}`, string(door.ask("POST /v1/tables/"+steps[0].Table+"/check", nil)))
			})
		})
	}
	require.Len(t, accesses, 2, "some queries must use an index, and some must not")
}

// transact returns the results of a step in a transaction.
func transact(tx txn.Tx, s step) ([]any, error) {
	outcome, err := interpreter.In(tx).Run(decode[interpreter.Step](encode(s)))
	return outcome.Results, err
}

// compare fails at the first result of a step that differs from the model's.
func compare(t *testing.T, steps []step, i int, results raw) {
	t.Helper()
	require.True(t, results[0] == '[', "step %d: %.500s", i, results)
	s, got := steps[i], decode[[]raw](results)
	require.Len(t, got, len(s.Ops))
	for j, o := range s.Ops {
		want, have := encode(s.want[j]), got[j]
		if o.Query != nil && have[0] == '[' {
			have = encode(convert(decode[[][]raw](have), index{Fields: o.Query.columns}.ranks))
		}
		if canonical(want) == canonical(have) {
			continue
		}
		if o.Op == "scan" && want[0] == '[' && have[0] == '[' {
			a, b := decode[[]raw](want), decode[[]raw](have)
			for len(a) > 0 && len(b) > 0 && canonical(a[0]) == canonical(b[0]) {
				a, b = a[1:], b[1:]
			}
			want, have = encode(a), encode(b)
		}
		t.Fatalf("step %d, operation %d\ntable %s %s\noperation %.500s\nwant %.400s\nhave %.400s\nresult %.300s",
			i, j, s.Table, encode(steps[0].Ops[0].Definition), encode(o), canonical(want), canonical(have), got[j])
	}
}
