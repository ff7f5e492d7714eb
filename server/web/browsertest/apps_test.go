//go:build integration

package browsertest_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/lock"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/server/web/browsertest"
)

func TestQueuesAndLocksInBrowser(t *testing.T) {
	b := browsertest.Start(t)
	c := locustest.New(t)
	ctx := t.Context()
	url := "http://" + c.Nodes[0].HTTPAddr() + "/#/apps"
	p := browsertest.Open(t, b, url, browsertest.Laptop)
	p.AwaitText("#queues", "There are no queues")

	const markup = `<img src=x onerror=alert(1)>`
	require.NoError(t, queue.Create(ctx, c.DB, "queues", markup))
	q, err := queue.Open(ctx, c.DB, "queues", "mail", queue.Options{MaxDeliveries: 1})
	require.NoError(t, err)
	defer q.Close()
	for range 3 {
		_, err := q.Enqueue(ctx, nil)
		require.NoError(t, err)
	}
	job, err := q.Claim(ctx)
	require.NoError(t, err)
	require.NoError(t, job.Release(ctx, 0, ""))
	_, err = lock.NewMutex(c.DB.Keyspace("default"), "report", lock.Options{TTL: time.Hour}).Acquire(ctx, 0, []byte(markup))
	require.NoError(t, err)

	p.AwaitText(`#locks [data-label="holder"]`, markup)
	p.AwaitText(`#queues [data-label="dead"]`, "1")
	require.Equal(t, []string{markup, "mail"}, p.Texts(`#queues [data-label="name"]`))
	require.Equal(t, []string{"0", "2"}, p.Texts(`#queues [data-label="ready"]`))

	require.NoError(t, locustest.Deploy(ctx, c.DB, "shop", appguest.Module(`{"tables": [{"name": "seats", "key": ["id:integer"]}], "queues": ["post"], "functions": [{"name": "sell"}]}`,
		`sell=[{"op":"table.put","table":":seats","record":{"id":$}},{"op":"queue.enqueue","keyspace":"","queue":"post","payload":"`+markup+`"}]`)))
	for id := range 51 {
		_, err := client.NewFunc[int, any]("shop:sell").Call(ctx, c.DB, id)
		require.NoError(t, err)
	}
	p.AwaitText("#code", "shop:sell")
	p.Click(`[data-name="post"]`)
	p.AwaitText("#contents", markup)
	require.Empty(t, p.Texts("#apps img"))
	require.Equal(t, markup, p.Texts("#contents code")[0])

	// A small payload is a part of its job's record, whose form depends on the job's state.
	texts, err := queue.Open(ctx, c.DB, "queues", "texts", queue.Options{})
	require.NoError(t, err)
	large := strings.Repeat("x", 300)
	for _, payload := range []string{"in flight", "ready", large} {
		_, err := texts.Enqueue(ctx, []byte(payload))
		require.NoError(t, err)
	}
	_, err = texts.Claim(ctx)
	require.NoError(t, err)
	p.AwaitText("#queues", "texts")
	p.Click(`[data-name="texts"]`)
	p.AwaitText("#contents", "in flight")
	require.Equal(t, []string{"ready", "in flight", large}, p.Texts("#contents code"))

	p.Click(`[data-name="shop:seats"]`)
	p.Click("[data-cursor]")
	p.AwaitText("#contents", `{"id":50}`)
	p.Look("apps")
	p.Resize(browsertest.Phone.Width, browsertest.Phone.Height)
	p.Look("apps-phone")
	require.True(t, browsertest.Eval[bool](p, "document.documentElement.scrollWidth <= innerWidth"))
	p.Clean()
}
