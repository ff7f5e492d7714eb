//go:build integration

package browsertest_test

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/server/history"
	"github.com/locuskv/locus/server/web/browsertest"
)

// healthyLooksHealthy: ranges that await their first check are not counted as unequal, and zero has no sign.
func healthyLooksHealthy(t *testing.T, b context.Context) {
	c := newCluster("orders", "m")
	c.nodes[0].Checks, c.nodes[0].ClockOffset = &client.NodeChecks{Unchecked: 16}, -300*time.Microsecond
	c.nodes[1].Checks, c.nodes[1].ClockOffset = &client.NodeChecks{Equal: 2, Unchecked: 14}, 300*time.Microsecond
	c.nodes[2].ClockOffset = -2 * time.Millisecond
	p := browsertest.Open(t, b, serve(t, c), browsertest.Laptop)
	require.Equal(t, []string{"none yet", "no differences", "–"}, p.Texts(`#nodes [data-label="replica checks"]`))
	require.Equal(t, []string{"0 ms", "0 ms", "−2 ms"}, p.Texts(`#nodes [data-label="clock"]`))
	p.Clean()
}

// survivalAndMoves: the page shows regions, what the cluster survives, and why ranges wait.
func survivalAndMoves(t *testing.T, b context.Context) {
	c := newCluster("orders")
	for i, region := range []string{"eu", "us", "ap"} {
		c.nodes[i].Region, c.nodes[i].RangeBytes = region, 4e9
	}
	c.status.RegionLoss = &client.DomainLoss{Name: "region eu", Ranges: 1, Keyspaces: []string{"orders"}}
	c.status.Movement = client.Movement{Waiting: 1, Steps: []client.RangeStep{{Range: 10, Keyspace: "orders", Step: "add a replica", Waits: "s3 is silent"}}}
	p := browsertest.Open(t, b, serve(t, c), browsertest.Laptop)
	p.AwaitText("#state", "the loss of region eu would stop 1 range")
	p.AwaitText("#placement", "no loss of region eu")
	p.AwaitText("#placement", "waits to add a replica: s3 is silent")
	p.AwaitText("#nodes", "region ap")
	require.Equal(t, []string{"4.0 GB", "4.0 GB", "4.0 GB"}, p.Texts(`#nodes [data-label="data"]`))
	p.Clean()
}

// manyKeyspaces has 15 keyspaces of users, two of the cluster, and the ranges of dropped ones in between. The later a
// keyspace is in the alphabet, the more requests and the less data it has.
func manyKeyspaces() *cluster {
	c := newCluster("(system)")
	add := func(name string, requests uint64) {
		r := c.ranges[0]
		r.ID = client.RangeID(100 + len(c.ranges))
		r.Keyspace = name
		r.Requests = requests
		r.Bytes = (1000 - requests) * 1e6
		r.Leaseholder = client.StoreID(1 + len(c.ranges)%3)
		c.ranges = append(c.ranges, r)
	}
	for i := range uint64(15) {
		add(fmt.Sprintf("subscriptions%02d", i), 10*i)
		if i%5 == 0 {
			add("", 0)
			add("", 0)
		}
	}
	add("~jobs", 900)
	return c
}

// keyspacesInOrder: the busiest come first, and the page has one number of keyspaces and one of ranges.
func keyspacesInOrder(t *testing.T, b context.Context) {
	p := browsertest.Open(t, b, serve(t, manyKeyspaces()), browsertest.Laptop)
	total := func(selector string) (sum int) {
		for _, text := range p.Texts(selector) {
			n, err := strconv.Atoi(strings.Fields(text)[0])
			require.NoError(t, err)
			sum += n
		}
		return sum
	}
	names := p.Texts("#map h3")
	require.Equal(t, []string{"subscriptions14", "subscriptions13"}, names[:2])
	require.Equal(t, []string{"subscriptions03", "the cluster's jobs", "the cluster's metadata", "unused key space"}, names[11:])
	require.Contains(t, p.Texts(".figure"), "Ranges23 15 keyspaces")
	require.Equal(t, []string{"Not shown: 3 ranges in the least busy keyspaces. all 15 keyspaces"}, p.Texts("#left-out"))
	require.Equal(t, 20, total("#map .title > span"))
	p.Click("#left-out button")
	require.Equal(t, 23, total("#map .title > span"))
	require.Equal(t, 23, total(`#nodes [data-label="leases"]`))
	require.Equal(t, 3*23, total(`#nodes [data-label="replicas"]`))
	p.Click("#tab-query")
	p.Await(`document.querySelectorAll("#keyspace option").length === 15`)
	p.Clean()
}

// emptyKeyspaces: keyspaces without records share rows, and one that is selected gets a row for its details.
func emptyKeyspaces(t *testing.T, b context.Context) {
	c := newCluster("orders")
	for i := range 199 {
		r := c.ranges[0]
		r.ID = client.RangeID(100 + i)
		r.Keyspace = fmt.Sprintf("tenant%03d", i)
		r.Requests = 0
		r.Bytes = 0
		r.Records = 0
		c.ranges = append(c.ranges, r)
	}
	p := browsertest.Open(t, b, serve(t, c), browsertest.Laptop)
	p.Look("empty")
	p.Click("#left-out button")
	require.Len(t, p.Texts("#map h3"), 200)
	const rows = `new Set([...document.querySelectorAll(".keyspace")].map((e) => e.offsetTop)).size`
	require.LessOrEqual(t, browsertest.Eval[int](p, rows), 1+200/5)
	const fullRows = `[...document.querySelectorAll(".keyspace")].filter((e) => e.offsetWidth === e.parentNode.offsetWidth)
		.map((e) => e.querySelector("h3").textContent)`
	require.Equal(t, []string{"orders"}, browsertest.Eval[[]string](p, fullRows))
	p.Click(".keyspace:nth-child(3) canvas")
	require.Equal(t, []string{"orders", "tenant001"}, browsertest.Eval[[]string](p, fullRows))
	p.Clean()
}

// requestsAgree: the tile adds up the lines of the graph. Ranges count each record of an import's requests, so their load
// has another name.
func requestsAgree(t *testing.T, b context.Context) {
	c := newCluster("orders")
	c.ranges[0].Requests = 1200
	sampled := func(requests uint64) []history.Sample {
		return []history.Sample{{End: time.Now(), Length: history.Interval, Requests: requests}}
	}
	p := browsertest.Open(t, b, serve(t, c,
		history.Series{Store: 1, Samples: sampled(1000)}, history.Series{Store: 2, Samples: sampled(420)}, history.Series{Store: 3, Silent: true},
	), browsertest.Laptop)
	p.AwaitText("#graph-requests", "s2 42/s")
	require.Equal(t, []string{"now", "s1 100/s", "s2 42/s", "s3 –"}, p.Texts("#graph-requests .legend > span"))
	require.Contains(t, p.Texts(".figure"), "Requests142/s 1,200 operations/s")
	require.Equal(t, []string{"1,200/s"}, p.Texts(`#hot [data-label="operations"]`))
	p.Clean()
}

// brokenWords lists the words of ordinary length that are spread over two lines.
const brokenWords = `(() => {
	const broken = [], walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT), range = document.createRange();
	while (walker.nextNode()) {
		for (const word of walker.currentNode.data.matchAll(/[\w.:]+/g)) {
			range.setStart(walker.currentNode, word.index);
			range.setEnd(walker.currentNode, word.index + word[0].length);
			if (word[0].length <= 16 && new Set([...range.getClientRects()].map((r) => r.top)).size > 1) broken.push(word[0]);
		}
	}
	return broken;
})()`

// wholeWords: tables that lack room do not break words, and the page does not scroll sideways.
func wholeWords(t *testing.T, b context.Context) {
	c := manyKeyspaces()
	c.jobs = someJobs()
	c.stats.Functions = []client.FunctionStats{{Name: "recommendations", Version: 3, Calls: 123_456_789, Time: time.Hour}}
	for i := range c.nodes {
		c.nodes[i].Zone, c.nodes[i].Checks = "frankfurt", &client.NodeChecks{Equal: 5}
	}
	p := browsertest.Open(t, b, serve(t, c), browsertest.Laptop)
	for _, width := range []int64{1280, 1000, 780, 600, 360} {
		p.Resize(width, 800)
		require.Empty(t, browsertest.Eval[[]string](p, brokenWords), "at %d pixels", width)
		require.True(t, browsertest.Eval[bool](p, `document.documentElement.scrollWidth <= innerWidth`), "at %d pixels", width)
	}
	p.Clean()
}

// graphsOfAnHour: each node has a line, with a gap where it was down, and the heading names the span of the axis.
func graphsOfAnHour(t *testing.T, b context.Context) {
	var samples []history.Sample
	for i := range 360 {
		wave := 1 + math.Sin(float64(i)/20)/2
		samples = append(samples, history.Sample{
			End: time.Now().Add(time.Duration(i-359) * history.Interval), Length: history.Interval, Requests: uint64(10_000 * wave),
			P50: time.Duration(wave * 3e5), P99: time.Duration(wave * 9e6), DiskBytes: 4e9, MemoryBytes: 7e8,
		})
	}
	samples[300].Stalled = 4 * time.Second
	p := browsertest.Open(t, b, serve(t, newCluster("orders"),
		history.Series{Store: 1, Samples: samples},
		history.Series{Store: 2, Samples: slices.Concat(samples[:100], samples[200:])},
		history.Series{Store: 3, Silent: true},
	), browsertest.Laptop)
	p.AwaitText("#history h2", "Last hour")
	require.Equal(t, []string{"s1", "s2", "s3 (no data)"}, p.Texts("#history-title .legend button"))
	for graph, axis := range map[string][]string{
		"requests": {"0", "1,000/s", "2,000/s"}, "p50": {"0", "300 µs", "600 µs"}, "p99": {"0", "10 ms", "20 ms"},
		"stalled": {"0", "20%", "40%"}, "disk": {"0", "2 GB", "4 GB"}, "memory": {"0", "400 MB", "800 MB"},
	} {
		require.Equal(t, axis, p.Texts("#graph-" + graph + " text")[:3])
		pieces := `[...document.querySelectorAll("#graph-` + graph + ` path")].map((p) => p.getAttribute("d").split("M").length - 1)`
		require.Equal(t, []int{1, 2, 0}, browsertest.Eval[[]int](p, pieces), graph)
	}
	require.Equal(t, []string{"now", "s1 4.0 GB", "s2 4.0 GB", "s3 –"}, p.Texts("#graph-disk .legend > span"))
	p.Look("graphs")

	const points = `document.querySelector("#graph-disk path").getAttribute("d").split(/[ML]/).length - 1`
	require.InDelta(t, 360, browsertest.Eval[int](p, points), 10)
	p.Click(`[data-span="900"]`)
	require.Equal(t, []string{"Last 15 minutes"}, p.Texts("#history h2"))
	require.InDelta(t, 90, browsertest.Eval[int](p, points), 10)
	p.Clean()
}

// withoutAPI: behind a proxy that forwards only the dashboard, the page says why it has no records.
func withoutAPI(t *testing.T, b context.Context) {
	p := browsertest.Open(t, b, serve(t, newCluster("orders"))+"/#/keys", browsertest.Laptop)
	p.AwaitText("#records", "The HTTP API is not available at this address")
	p.Clean(http.StatusNotFound)
}
