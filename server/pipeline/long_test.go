//go:build integration || long

package pipeline

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/version"
)

// TestH3AnOrderByFloatsIsMadeAnew: a store dies in the middle of the compact stage, whose pieces are spans of the order. Ranges have
// split, so the groups that are made again differ in their last bits. If finished pieces were kept, a row at a bound would be lost
// or come twice.
func TestH3AnOrderByFloatsIsMadeAnew(t *testing.T) {
	if testing.Short() {
		t.Skip("many rows")
	}
	const groups = 1500
	for seed := range 2 * *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			f, compacts := newFake(t, seed, floatGroups(seed, groups)), 0
			f.partBytes = 4 << 10
			r := f.newRun(byDeviation())
			r.o.Nodes = beforePart{f, func(p *locuspb.Part) {
				if p.Stage != locuspb.Stage_STAGE_COMPACT {
					return
				}
				compacts++
				if compacts == 24 {
					for range 100 {
						f.split()
					}
					f.kill(f.leaders[0])
				}
			}}
			to := &lines{columns: 2}
			require.NoError(t, r.Each(t.Context(), true, to))
			seen := map[string]bool{}
			for _, row := range to.rows {
				seen[strings.Fields(row)[0]] = true
			}
			require.Equal(t, []int{groups, groups}, []int{len(to.rows), len(seen)})
			require.Greater(t, compacts, 24)
		})
	}
}

// TestStoresDie compares each query with its plain loop, while stores die, ranges split and answers are lost (rules H1 to H3). A
// client may get an error after its first row, but never a wrong one.
func TestStoresDie(t *testing.T) {
	for _, q := range queries {
		t.Run(q.name, func(t *testing.T) {
			t.Parallel()
			whole, compacted := uint64(0), 0
			for seed := range *seeds {
				s := newShop(seed, 1500)
				f, want := newFake(t, seed, s.records), q.want(s)
				f.faults, f.chance = int(seed%7), 10*float64(f.partBytes)/(1<<20)
				f.broadcastBytes = seed % 2 // with the limit 1, joins are shuffled
				if q.def.Into != 0 {
					require.Equal(t, slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(f.job(q.def))), "seed %d", seed)
					whole++
				} else if got, err := f.query(q.def); err == nil {
					require.Equal(t, want, got, "seed %d", seed)
					whole++
				} else {
					require.ErrorAs(t, err, new(*api.UnavailableError), "seed %d", seed)
					require.NotEmpty(t, got, "seed %d: %v", seed, err)
					require.Equal(t, want[:len(got)], got, "seed %d", seed)
				}
				require.Equal(t, len(q.def.Joins) > 0 && seed%2 == 1, f.stages[locuspb.Stage_STAGE_MERGE] > 0, "seed %d", seed)
				compacted += f.stages[locuspb.Stage_STAGE_COMPACT]
				f.requireEmpty()
			}
			require.Greater(t, 2*whole, *seeds)
			if q.name == "order" {
				require.Positive(t, compacted)
			}
		})
	}
}

func TestJoinedRecordsAreBounded(t *testing.T) {
	records := newShop(5, 10).records[:10]
	value := fmt.Appendf(nil, `{"id":1,"pad":"%s"}`, bytes.Repeat([]byte("x"), 500<<10))
	for i := range MaxJoined/len(value) + 1 {
		records = append(records, record{customersLayout.Encode(fmt.Appendf(nil, "c%03d", i)), value})
	}
	def := changed(byItem, func(p *locuspb.Pipeline) { p.Joins = withCustomers(false) })
	var limit *api.LimitError
	for where, want := range map[string]string{"": "join c", "key < 'c004'": "--shuffle-memory", "c.key < 'c001'": ""} {
		def.Joins[0].Source.Where = where
		f := newFake(t, 2, records)
		_, err := f.query(def)
		require.NoError(t, err, "the query does not use the large field")
		f = newFake(t, 2, records)
		f.version = version.Queries - 1
		_, err = f.query(def)
		if want == "" {
			require.NoError(t, err)
		} else {
			require.ErrorAs(t, err, &limit)
			require.Contains(t, limit.What, want)
		}
	}
}
