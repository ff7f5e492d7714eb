package features

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/sink"
)

func TestASinkResumesWhereItStopped(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		var received sync.Map // a set, because a change may be delivered twice
		receiver := &httptest.Server{Listener: simnet.Listen(t), Config: new(http.Server)}
		receiver.Config.Handler = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			var change struct{ Key, Value string }
			for lines := json.NewDecoder(r.Body); lines.Decode(&change) == nil; {
				received.Store(change.Key+"="+change.Value, true)
			}
		})
		receiver.Start()
		defer receiver.Close()
		webhook, err := sink.NewWebhook(sink.WebhookOptions{URL: receiver.URL})
		require.NoError(t, err)
		defer webhook.Close()
		runFor := func(d time.Duration) {
			ctx, cancel := context.WithCancel(w.ctx)
			defer cancel()
			time.AfterFunc(d, cancel)
			require.NoError(t, sink.Run(ctx, w.ks, w.ks.All(), webhook, sink.Options{Name: "webhook"}))
		}

		w.put("before the sink")
		runFor(2 * time.Second)
		w.put("1")
		w.crashLeaseholder()
		w.put("2")
		runFor(failover)
		var got []any
		for change := range received.Range {
			got = append(got, change)
		}
		require.ElementsMatch(t, []string{"a=1", "a=2", "z=1", "z=2"}, got)
	})
}
