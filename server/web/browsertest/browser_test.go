//go:build integration

package browsertest_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/server/history"
	"github.com/locuskv/locus/server/web"
	"github.com/locuskv/locus/server/web/browsertest"
)

// site has the paths of the dashboard, with a page and the histories of some nodes. It has no HTTP API.
func site(p *web.Page, histories ...history.Series) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", p)
	made := time.Now()
	mux.Handle("/history.json", web.History(func(context.Context) (out []history.Series) {
		for _, s := range histories {
			s.Samples = slices.Clone(s.Samples)
			for i := range s.Samples { // they keep their ages, however slow the browser is
				s.Samples[i].End = s.Samples[i].End.Add(time.Since(made))
			}
			out = append(out, s)
		}
		return out
	}))
	mux.Handle("/readable.json", web.Readable(func(*http.Request) (client.Identity, error) { return client.Identity{}, nil }))
	return mux
}

func serve(t *testing.T, c *cluster, histories ...history.Series) string {
	p := web.New(1, c.open)
	t.Cleanup(p.Close)
	s := httptest.NewServer(site(p, histories...))
	t.Cleanup(s.Close)
	return s.URL
}

func TestInBrowser(t *testing.T) {
	b := browsertest.Start(t)
	t.Run("users' text stays text", func(t *testing.T) { textStaysText(t, b) })
	t.Run("10,000 ranges", func(t *testing.T) { manyRanges(t, b) })
	t.Run("jobs", func(t *testing.T) { jobsShown(t, b) })
	t.Run("damage", func(t *testing.T) { damageShown(t, b) })
	t.Run("placement", func(t *testing.T) { survivalAndMoves(t, b) })
	t.Run("healthy", func(t *testing.T) { healthyLooksHealthy(t, b) })
	t.Run("keyspaces", func(t *testing.T) { keyspacesInOrder(t, b) })
	t.Run("empty keyspaces", func(t *testing.T) { emptyKeyspaces(t, b) })
	t.Run("requests", func(t *testing.T) { requestsAgree(t, b) })
	t.Run("whole words", func(t *testing.T) { wholeWords(t, b) })
	t.Run("graphs", func(t *testing.T) { graphsOfAnHour(t, b) })
	t.Run("no API", func(t *testing.T) { withoutAPI(t, b) })
	t.Run("HTTPS", func(t *testing.T) { overTLS(t, b) })
	t.Run("keyboard", func(t *testing.T) { keyboard(t, b) })
	t.Run("phone", func(t *testing.T) { onPhone(t, b) })
	t.Run("hidden", func(t *testing.T) { hidden(t, b) })
	t.Run("node gone", func(t *testing.T) { nodeGone(t, b) })
}

// textStaysText: no name and no key becomes a part of the page, whatever characters it has.
func textStaysText(t *testing.T, b context.Context) {
	const image = `<img src=x onerror="document.title='taken over'">`
	c := newCluster(image, "\u202egnp.exe", image, strings.Repeat("k", 4096), "\xff\x00")
	c.stats.Functions = []client.FunctionStats{{Name: image, Version: 3, Calls: 7, Time: time.Second, Errors: map[string]uint64{image: 1}}}
	c.nodes[1].Version, c.nodes[1].HTTPAddress = image, `x" onclick="alert(1)`
	c.status.ClusterID = image
	for i := range c.ranges {
		c.ranges[i].Requests = uint64(500 + i)
	}
	p := browsertest.Open(t, b, serve(t, c), browsertest.Laptop)
	p.Await(`document.querySelector("h3").textContent.includes("<img src=x")`)
	require.Equal(t, image, browsertest.Eval[string](p, `document.querySelector("#functions bdi").textContent`))
	require.Contains(t, browsertest.Eval[string](p, `document.getElementById("hot").textContent`), `\xff\x00`)
	require.Zero(t, browsertest.Eval[int](p, `document.querySelectorAll("img, [onerror], [onclick], bdi *").length`))
	require.NotContains(t, browsertest.Eval[string](p, `document.title`), "taken over")
	require.True(t, browsertest.Eval[bool](p, `document.documentElement.scrollWidth <= innerWidth`), "long keys are wrapped")
	p.Look("hostile")
	p.Clean()
}

// manyRanges: a click redraws the whole page, so the number of its elements must not grow with the number of ranges.
func manyRanges(t *testing.T, b context.Context) {
	c := newCluster("orders", manyStarts()...)
	c.ranges[4000].Leaseholder, c.ranges[7000].Requests = 0, 2400
	c.ranges[2000].Replicas = c.ranges[2000].Replicas[:2]
	p := browsertest.Open(t, b, serve(t, c), browsertest.Laptop)
	browsertest.Eval[bool](p, `document.querySelector("button[data-node]").click() === undefined`)
	require.Less(t, browsertest.Eval[int](p, `document.querySelectorAll("*").length`), 1000)
	p.Look("many")
	p.Clean()
}

// jobsShown: a job that needs somebody comes first and says why, in its function's words, which stay text.
func jobsShown(t *testing.T, b context.Context) {
	c := newCluster("orders", "d", "k")
	c.jobs = someJobs()
	for name, s := range map[string]browsertest.Screen{"jobs": browsertest.Laptop, "jobs-phone": browsertest.Phone} {
		p := browsertest.Open(t, b, serve(t, c), s)
		require.Equal(t, "stuck", browsertest.Eval[string](p, `document.querySelector("#jobs bdi").textContent`))
		require.Contains(t, browsertest.Eval[string](p, `document.querySelector("#jobs .trouble").textContent`), `at key "eu/17": <img src=x>`)
		require.Zero(t, browsertest.Eval[int](p, `document.querySelectorAll("img").length`))
		require.True(t, browsertest.Eval[bool](p, `document.documentElement.scrollWidth <= innerWidth`))
		browsertest.Eval[bool](p, `document.getElementById("jobs").scrollIntoView() === undefined`)
		p.Look(name)
		p.Clean()
	}
}

// damageShown: nodes say what their checks have found, and the map leads to the ranges whose replicas differ.
func damageShown(t *testing.T, b context.Context) {
	c := damagedCluster()
	for name, s := range map[string]browsertest.Screen{"damage": browsertest.Laptop, "damage-phone": browsertest.Phone} {
		p := browsertest.Open(t, b, serve(t, c), s)
		require.Contains(t, browsertest.Eval[string](p, `document.getElementById("state").textContent`), "locus range check RANGE --repair")
		require.Contains(t, browsertest.Eval[string](p, `document.getElementById("nodes").textContent`), "1 damaged here")
		browsertest.Eval[bool](p, `document.querySelector("button.trouble").click() === undefined`)
		require.Contains(t, browsertest.Eval[string](p, `document.querySelector(".details").textContent`), "s3 damaged they differ")
		require.True(t, browsertest.Eval[bool](p, `document.documentElement.scrollWidth <= innerWidth`))
		p.Look(name)
		p.Clean()
	}
}

// overTLS: the page is the same over HTTPS, and needs nothing that comes without.
func overTLS(t *testing.T, b context.Context) {
	p := web.New(1, newCluster("orders", "d", "k").open)
	t.Cleanup(p.Close)
	s := httptest.NewTLSServer(site(p))
	t.Cleanup(s.Close)
	tab := browsertest.Open(t, b, s.URL, browsertest.Laptop)
	require.Equal(t, "https:", browsertest.Eval[string](tab, `location.protocol`))
	require.Contains(t, browsertest.Eval[string](tab, `document.querySelector("h3").textContent`), "orders")
	tab.Clean()
}

// keyboard: all that a pointer can do, keys can do too, and a screen reader hears which range is chosen.
func keyboard(t *testing.T, b context.Context) {
	p := browsertest.Open(t, b, serve(t, newCluster("orders", "d", "k", "o")), browsertest.Laptop)
	browsertest.Eval[bool](p, `document.querySelector("canvas").focus() === undefined`)
	for _, step := range []struct{ key, title, says string }{
		{kb.ArrowRight, "Range 10", "range 10, from the start to d"},
		{kb.ArrowRight, "Range 11", "range 11, from d to k"},
		{kb.End, "Range 13", "range 13, from o to the end"},
		{kb.ArrowLeft, "Range 12", "range 12, from k to o"},
		{kb.Home, "Range 10", "range 10, from the start to d"},
	} {
		require.NoError(t, chromedp.Do(p.Context, chromedp.KeyEvent(step.key)))
		require.Equal(t, step.title, browsertest.Eval[string](p, `document.querySelector(".details h4").textContent`))
		require.Contains(t, browsertest.Eval[string](p, `document.activeElement.getAttribute("aria-valuetext")`), step.says)
	}
	p.Look("details")
	require.NoError(t, chromedp.Do(p.Context, chromedp.KeyEvent(kb.Escape)))
	require.True(t, browsertest.Eval[bool](p, `document.querySelector(".details").hidden`))
	p.Clean()
}

// onPhone: nothing is wider than the screen, and the details of a range can be seen where its map is higher than that.
func onPhone(t *testing.T, b context.Context) {
	starts := append(manyStarts(), "d"+strings.Repeat("/long", 30))
	p := browsertest.Open(t, b, serve(t, newCluster("orders-of-a-customer-with-a-long-name", starts...)), browsertest.Phone)
	require.Equal(t, 360, browsertest.Eval[int](p, `document.documentElement.scrollWidth`))
	p.Look("phone")
	browsertest.Eval[bool](p, `document.querySelector("canvas").scrollIntoView() === undefined`)
	require.NoError(t, chromedp.Do(p.Context, chromedp.TapXY(200, 300)))
	p.Await(`!document.querySelector(".details").hidden`)
	for _, end := range []string{"top", "bottom"} {
		at := browsertest.Eval[float64](p, `document.querySelector(".details").getBoundingClientRect().`+end)
		require.True(t, at > 0 && at <= 740, "%s: %v", end, at)
	}
	require.Equal(t, 360, browsertest.Eval[int](p, `document.documentElement.scrollWidth`))
	p.Look("phone-details")
	p.Clean()
}

// hidden: a page that nobody sees asks nothing.
func hidden(t *testing.T, b context.Context) {
	p := browsertest.Open(t, b, serve(t, newCluster("orders")), browsertest.Laptop)
	p.AwaitText("#history h2", "Last") // both first requests are answered
	const asked = `performance.getEntriesByType("resource").length`
	browsertest.Eval[bool](p, `Object.defineProperty(document, "hidden", { value: true, configurable: true }) === document`)
	browsertest.Eval[bool](p, `document.dispatchEvent(new Event("visibilitychange"))`)
	before := browsertest.Eval[int](p, asked)
	require.Equal(t, before, browsertest.Eval[int](p, `new Promise((done) => setTimeout(() => done(`+asked+`), 4000))`))
	browsertest.Eval[bool](p, `delete document.hidden && document.dispatchEvent(new Event("visibilitychange"))`)
	p.Await(asked + ` > 2`)
	p.Clean()
}

// nodeGone: what the page shows is marked as old, and the other nodes' pages are named.
func nodeGone(t *testing.T, b context.Context) {
	page := web.New(1, newCluster("orders", "m").open)
	defer page.Close()
	s := httptest.NewServer(site(page))
	p := browsertest.Open(t, b, s.URL, browsertest.Laptop)
	s.CloseClientConnections()
	s.Close()
	p.Await(`document.getElementById("state").textContent.includes("does not answer")`)
	require.Equal(t, "s2 s3", browsertest.Eval[string](p, `[...document.querySelectorAll("#state a")].map((a) => a.textContent).join(" ")`))
	require.Equal(t, "http://127.0.0.1:27402/", browsertest.Eval[string](p, `document.querySelector("#state a").href`))
	p.Look("gone")
}
