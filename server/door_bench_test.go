//go:build integration && unix

package server

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// BenchmarkDoorAtLeaseholder measures one request at a time, from the HTTP door of the leaseholder to its response.
//
//	go test -tags integration ./server -run '^$' -bench DoorAtLeaseholder -call.module /tmp/tickets.wasm
func BenchmarkDoorAtLeaseholder(b *testing.B) {
	cluster, db := ticketsCluster(b, ticketsModule(b))
	stockSeats(b, db, ownedSeats)
	n := cluster.nodes()[0]
	ranges, err := db.Keyspace("tickets").Ranges(b.Context())
	require.NoError(b, err)
	require.NoError(b, db.TransferRange(b.Context(), ranges[0].ID, client.StoreID(n.ident.StoreID)))

	for _, c := range []struct{ name, method, target, body string }{
		{"row", http.MethodGet, "/v1/tables/tickets:seats/record?key=7", ""},
		{"seat", http.MethodPost, "/v1/call/tickets:seat", "7"},
		{"mine", http.MethodPost, "/v1/call/tickets:mine", `"owner7"`},
	} {
		b.Run(c.name, func(b *testing.B) {
			target, err := url.Parse(c.target)
			require.NoError(b, err)
			r := (&http.Request{
				Method: c.method, URL: target, Host: "127.0.0.1", RemoteAddr: "127.0.0.1:1",
				ContentLength: int64(len(c.body)), Header: http.Header{"Content-Type": {"application/json"}},
			}).WithContext(b.Context())

			b.ReportAllocs()
			began := processTime(b)
			for b.Loop() {
				w := httptest.NewRecorder()
				r.Body = io.NopCloser(strings.NewReader(c.body))
				n.door.ServeHTTP(w, r)
				if !strings.Contains(w.Body.String(), `"buyer":"owner7"`) || w.Header().Get("Locus-Leaseholder") != "" {
					b.Fatal(w.Code, w.Header(), w.Body)
				}
			}
			b.ReportMetric(float64((processTime(b)-began).Microseconds())/float64(b.N), "cpu-µs/op")
		})
	}
}
