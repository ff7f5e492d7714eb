//go:build integration

package httpapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	httpdoor "github.com/locuskv/locus/server/doors/http"
	"github.com/locuskv/locus/udf"
)

// TestWarnings follows the warning about one mistyped field from the leaseholder to callers in Go and over HTTP.
func TestWarnings(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		type row struct {
			N int `json:"n"`
		}
		const records, text = 3000, ": in some records, n is not of type i64 and is treated as missing; the function's log has an example"
		padding := strings.Repeat("x", 1000)
		node := start(t, udf.RangeRows("count", udf.RowAggregate[any, row, int, int]{
			Init:   func(any) (int, error) { return 0, nil },
			Add:    func(_ context.Context, n int, rows []row) (int, error) { return n + len(rows), nil },
			Merge:  func(a, b int) (int, error) { return a + b, nil },
			Result: func(n int) (int, error) { return n, nil },
		}, udf.Deterministic()), udf.MapRows("pad", func(_ context.Context, _ any, rows []row, emit func(string) error) error {
			return emit(strings.Repeat(padding, len(rows)))
		}, udf.Deterministic()))
		ctx, ks := t.Context(), node.db.Keyspace("default")
		w := ks.BulkWriter(ctx, client.BulkOptions{})
		for i := range records {
			require.NoError(t, w.Put(fmt.Appendf(nil, "%04d", i), fmt.Appendf(nil, `{"n":1,"p":%q}`, padding)))
		}
		require.NoError(t, w.Close())
		put := func(key, value string) {
			_, err := ks.Put(ctx, []byte(key), []byte(value))
			require.NoError(t, err)
		}
		var warnings []string
		collect := client.OnWarning(func(w string) { warnings = append(warnings, w) })
		count := func() (cached uint64) {
			warnings = nil
			_, err := client.NewRangeFunc[any, int]("count").Do(ctx, ks.All(), nil, collect,
				client.Explain(nil, func(a []client.RangeAccount) { cached = a[0].Remembered }))
			require.NoError(t, err)
			return cached
		}
		put("2000", `{"n":"1"}`)
		count()
		require.Equal(t, []string{"function count" + text}, warnings)
		require.EqualValues(t, records, count())
		require.Equal(t, []string{"function count" + text}, warnings, "from the cache")

		var last client.Continuation
		for range 2 { // the second run continues after the mistyped record
			warnings = nil
			for _, err := range client.NewRangeFunc[any, string]("pad").Stream(ctx, ks.All(), nil, collect, client.Continue(last),
				client.OnContinuation(func(c client.Continuation) {
					if last == nil && warnings != nil {
						last = c
					}
				})) {
				require.NoError(t, err)
			}
			require.Equal(t, []string{"function pad" + text}, warnings)
			require.NotNil(t, last)
		}

		var notes []string
		for _, err := range node.db.QueryRows(ctx, ks.All(), client.Query{Map: "pad", Aggregates: []string{"count()"}},
			client.OnSummary(nil, func(r *client.QueryResult) { notes = r.Notes })) {
			require.NoError(t, err)
		}
		require.Contains(t, notes, "function pad"+text)

		_, address := node.serve(t, httpdoor.Options{}, time.Minute)
		const stream = "/v1/run/pad?keyspace=default&stream=true"
		require.Equal(t, "function count"+text, node.ask(t, address, "POST /v1/run/count?keyspace=default", "").header.Get("Locus-Warning"))
		require.Equal(t, "function pad"+text, node.ask(t, address, "POST "+stream+"&prefix=2000", "").header.Get("Locus-Warning"))
		for _, late := range []string{"", "inline"} { // not recorded, because OpenAPI cannot describe trailers or comments
			r, err := http.NewRequestWithContext(ctx, "POST", "http://"+address+stream, nil)
			require.NoError(t, err)
			r.Header.Set("Locus-Late-Warnings", late)
			resp, err := node.transport.RoundTrip(r)
			require.NoError(t, err)
			body, err := io.ReadAll(resp.Body)
			require.NoError(t, err)
			require.NoError(t, resp.Body.Close())
			require.Equal(t, late == "inline", strings.Contains(string(body), "\n#function pad"+text+"\n"))
			require.Equal(t, late == "", resp.Trailer.Get("Locus-Warning") == "function pad"+text)
		}

		put("2000", `{"n":1}`)
		count()
		require.Empty(t, warnings, "after the record was corrected")
	})
}

// The function decodes a time itself, so the node cannot see the mismatch.
func TestWarningOfAnUndecodableTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type row struct {
			At time.Time `json:"at"`
		}
		node := start(t, udf.MapRows("year", func(_ context.Context, _ any, rows []row, emit func(int) error) error {
			return emit(rows[0].At.Year())
		}))
		ks := node.db.Keyspace("default")
		for value, want := range map[string]string{`"2026-03-04T10:30:00Z"`: "^$", `"2026-03-04 10:30"`: "a field cannot be decoded"} {
			put(t, ks, "k", `{"at":`+value+`}`)
			warning := ""
			for _, err := range client.NewRangeFunc[any, int]("year").Stream(t.Context(), ks.All(), nil, client.OnWarning(func(w string) { warning = w })) {
				require.NoError(t, err)
			}
			require.Regexp(t, want, warning)
		}
	})
}
