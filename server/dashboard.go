package server

import (
	"context"
	"net/http"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
	httpdoor "github.com/locuskv/locus/server/doors/http"
	"github.com/locuskv/locus/server/history"
	"github.com/locuskv/locus/server/web"
)

// serveDashboard adds the paths of the dashboard. The page reads records through the HTTP API.
// REQUIRES: mux is behind Door.Guard.
func serveDashboard(mux *http.ServeMux, n *node) {
	mux.Handle("GET /{$}", n.page)
	mux.Handle("GET /cluster.json", n.page)
	mux.Handle("GET /history.json", web.History(newHistoryCollector(n).Collect))
	mux.Handle("GET /app.json", web.Apps(func(r *http.Request) (*client.DB, func(), error) {
		return n.doorClient.Acquire(r.Context(), httpdoor.CallerOf(r))
	}))
	mux.Handle("GET /readable.json", web.Readable(func(r *http.Request) (client.Identity, error) {
		db, release, err := n.doorClient.Acquire(r.Context(), httpdoor.CallerOf(r))
		if err != nil {
			return client.Identity{}, err
		}
		defer release()
		return db.Auth().WhoAmI(r.Context())
	}))
}

func newHistoryCollector(n *node) *history.Collector {
	return &history.Collector{
		Stores: func() (stores []ids.StoreID) {
			for _, node := range n.cmap.Nodes() {
				stores = append(stores, ids.StoreID(node.StoreId))
			}
			return stores
		},
		Fetch: func(ctx context.Context, store ids.StoreID) ([]history.Sample, error) {
			if store == n.ident.StoreID {
				return n.history.Samples(), nil
			}
			conn, err := n.peers.Connect(store)
			if err != nil {
				return nil, err
			}
			resp, err := locuspb.NewNodeClient(conn).History(ctx, &locuspb.HistoryRequest{})
			return history.FromProto(resp, time.Now()), err
		},
	}
}

func (s *nodeService) History(context.Context, *locuspb.HistoryRequest) (*locuspb.HistoryResponse, error) {
	return history.ToProto(s.n.history.Samples(), time.Now()), nil
}

// takeReading reads the counters for the history. Unlike takeSample, it visits no replica.
func takeReading(n *node) history.Reading {
	r := history.Reading{
		Requests: n.dispatcher.Received(), Stalled: make(map[string]time.Duration), DiskBytes: n.usedBytes(), MemoryBytes: history.MemoryBytes(),
	}
	for _, h := range n.dispatcher.Durations() {
		for i, count := range h.Counts {
			r.Durations.Counts[i] += count
		}
	}
	for _, stall := range n.store.FlowStats().Stalls {
		r.Stalled[stall.Stage] = stall.Total
	}
	return r
}
