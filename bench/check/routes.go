package check

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/bench/internal/listapp"
	"github.com/locuskv/locus/internal/protocol/version"
)

// A route is the API by which an operation on lists reaches the cluster. These are the values of
// history.Transaction.Via.
const (
	viaGo            = "Go transaction"
	viaGet           = "get" // a get of one or several keys, or a scan
	viaSnapshot      = "snapshot"
	viaNative        = "native procedure"
	viaCallback      = "HTTP callback"
	viaHTTPView      = "HTTP view"
	viaApp           = "app procedure"
	viaAppView       = "app view"
	viaAppByHTTP     = "app procedure by HTTP"
	viaAppViewByHTTP = "app view by HTTP"
	viaFinalScan     = "final scan"
)

// RouteCounts counts the successful operations on lists by their route.
type RouteCounts struct {
	GoTransactions   int64 `json:"go_transactions"`
	Gets             int64 `json:"gets"`
	Snapshots        int64 `json:"snapshots"`
	NativeProcedures int64 `json:"native_procedures"`
	HTTPCallbacks    int64 `json:"http_callbacks"`
	HTTPViews        int64 `json:"http_views"`
	// The app's functions are called from Go and by HTTP. Each call is in one of these counts.
	AppProcedures     int64 `json:"app_procedures"`
	AppViews          int64 `json:"app_views"`
	HTTPAppProcedures int64 `json:"http_app_procedures"`
	HTTPAppViews      int64 `json:"http_app_views"`
	// RepeatedKeys counts the idempotency keys with which a write was sent more than once.
	RepeatedKeys int64 `json:"repeated_keys"`
	// Of the requests of all HTTP routes, SocketAnswers counts those that were answered on a WebSocket, and SocketCuts
	// those that were waiting for their answer when the check cut their socket.
	SocketAnswers int64 `json:"socket_answers"`
	SocketCuts    int64 `json:"socket_cuts"`
	// NoHTTP and NoApp say why those routes were left out.
	NoHTTP string `json:"no_http,omitempty"`
	NoApp  string `json:"no_app,omitempty"`
}

func (c *RouteCounts) add(via string) {
	counts := map[string]*int64{
		viaGo: &c.GoTransactions, viaGet: &c.Gets, viaSnapshot: &c.Snapshots, viaNative: &c.NativeProcedures,
		viaCallback: &c.HTTPCallbacks, viaHTTPView: &c.HTTPViews, viaApp: &c.AppProcedures, viaAppView: &c.AppViews,
		viaAppByHTTP: &c.HTTPAppProcedures, viaAppViewByHTTP: &c.HTTPAppViews,
	}
	*counts[via]++
}

// startRoutes deploys the app and finds the HTTP endpoints, if the cluster version at has apps. The HTTP routes need no
// check of their own, because every release with apps also has dry runs and /v1/view.
func (t *transactions) startRoutes(ctx context.Context, at version.Number) (err error) {
	if at < version.Apps {
		reason := fmt.Sprintf("the cluster is at version %d, and this needs version %d", at, version.Apps)
		t.count(func(c *TransactionCounts) {
			c.Routes.NoHTTP = reason
			c.Routes.NoApp = reason
		})
		return nil
	}

	if t.rows, err = listapp.Deploy(ctx, t.load.admin.DB, t.load.scratch.name(listApp), shards-1); err != nil {
		return fmt.Errorf("deploying the app for lists: %w", err)
	}
	return t.connectHTTP(ctx)
}

// useRoutes does one random operation by HTTP, or on the rows of the app. Go transactions and callbacks use rows too,
// also together with plain keys, so that all routes are checked against each other.
func (w *worker) useRoutes(ctx context.Context, x history.Transaction, generation int, rng *rand.Rand) {
	rows := rowsOf(generation)
	all := append(listsOf(generation), rows...)
	hasHTTP := w.load.transactions.http != nil
	switch p := rng.IntN(100); {
	case p < 30 && hasHTTP:
		w.transactByHTTP(ctx, x, planTransaction(all, rng), rng)
	case p < 40 && hasHTTP:
		w.viewByHTTP(ctx, x, all, rng)
	case p < 55:
		// The transaction chooses among the rows and the last two plain keys.
		w.transactInGo(ctx, x, planTransaction(all[len(all)-len(rows)-2:], rng), false)
	default:
		w.callApp(ctx, x, rows, rng)
	}
}
