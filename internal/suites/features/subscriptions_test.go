package features

import (
	"bufio"
	"context"
	"errors"
	"io"
	"iter"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/httprecord"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

func TestASubscriptionFollowsAViewAcrossACrash(t *testing.T) {
	show := udf.View("show", func(_ context.Context, tx txn.Reader, key string) (string, error) {
		value, found, err := tx.Get("data", []byte(key))
		if err == nil && !found {
			err = errors.New("nothing to show")
		}
		return string(value), err
	}, udf.Keyspaces("data"))
	inWorld(t, func(t *testing.T, w *world) {
		next, stop := iter.Pull2(client.NewFunc[string, string]("show").Subscribe(w.ctx, w.DB, "a"))
		defer stop()
		_, err, _ := next()
		require.ErrorAs(t, err, new(*client.FunctionError))

		a := httpAPI{t, "http://" + w.Nodes[0].HTTPAddr() + "/v1", httprecord.Transport(t, simnet.HTTPClient(t).Transport)}
		firstEvent := func(stream io.ReadCloser) map[string]string {
			defer stream.Close()
			fields := map[string]string{}
			for lines := bufio.NewScanner(stream); lines.Scan() && lines.Text() != ""; {
				name, text, _ := strings.Cut(lines.Text(), ": ")
				fields[name] = text
			}
			return fields
		}
		e := firstEvent(a.open(200, "GET /subscribe/show?argument=%22a%22", ""))
		require.Equal(t, "error", e["event"])
		require.Contains(t, e["data"], "nothing to show")
		resumed := a.open(200, "POST /subscribe/show?keyspace=data&home=h", `"a"`, "Last-Event-ID: "+e["id"])
		w.put("1")
		e = firstEvent(resumed)
		require.Equal(t, `result "1"`, e["event"]+" "+e["data"])
		a.ask(404, "GET /subscribe/unknown", "")
		a.ask(400, "GET /subscribe/square", "")
		a.ask(400, "GET /subscribe/show?argument=a", "")
		a.ask(400, "GET /subscribe/show?last_event_id=x", "")

		r, err, _ := next()
		require.NoError(t, err)
		require.Equal(t, "1", r.Value)
		w.crashLeaseholder()
		w.put("2")
		r, err, _ = next()
		require.NoError(t, err)
		require.Equal(t, "2", r.Value)
	}, show)
}
