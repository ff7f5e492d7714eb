//go:build integration

package browsertest_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server/web/browsertest"
	"github.com/locuskv/locus/tuple"
)

const markup = `<img src=x onerror="document.title='taken over'">`

// dashboard is a browser and a real cluster, with a proxy in between that records the requests to the HTTP API.
type dashboard struct {
	*locustest.Cluster
	browser context.Context
	url     string
	// held receives the context of each query of the keyspace "default", which the proxy never answers.
	held     chan context.Context
	requests sync.Map // "GET kv"
}

func TestClusterInBrowser(t *testing.T) {
	d := &dashboard{browser: browsertest.Start(t), Cluster: locustest.New(t, locustest.Nodes(3)), held: make(chan context.Context, 1)}
	node := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: d.Nodes[1].HTTPAddr()})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if parts := strings.Split(r.URL.Path, "/"); parts[1] == "v1" {
			d.requests.Store(r.Method+" "+parts[2], true)
		}
		if r.URL.Path == "/v1/query/default" {
			_, _ = httputil.DumpRequest(r, true) // the server notices a disconnect only after the body
			d.held <- r.Context()
			<-r.Context().Done()
			return
		}
		node.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	d.url = proxy.URL
	d.fill(t)

	t.Run("paging", d.paging)
	t.Run("records", d.records)
	t.Run("queries", d.queries)
	t.Run("having and offset", d.havingAndOffset)
	t.Run("tuples", d.tuples)
	t.Run("cancelling", d.cancelling)
	t.Run("dropped keyspaces", d.dropped)
	t.Run("graphs", d.graphs) // last, because it stops a node
	var requests []string
	for r := range d.requests.Range {
		requests = append(requests, r.(string))
	}
	require.Subset(t, []string{"GET kv", "POST query"}, requests, "nothing that can write")
}

func (d *dashboard) fill(t *testing.T) {
	require.NoError(t, d.DB.CreateKeyspace(t.Context(), "shop", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("order/0060")}}))
	require.NoError(t, d.DB.CreateKeyspace(t.Context(), "hashed", client.KeyspaceOptions{Partition: client.PartitionHash}))
	var wg sync.WaitGroup
	put := func(keyspace, key, value string, opts ...client.WriteOption) {
		wg.Go(func() {
			if _, err := d.DB.Keyspace(keyspace).Put(t.Context(), []byte(key), []byte(value), opts...); err != nil {
				t.Error(err)
			}
		})
	}
	for i := range 1100 {
		put("shop", fmt.Sprintf("order/%04d", i), fmt.Sprintf(`{"city":%q,"total":%d}`, []string{"Rome", "Oslo", markup}[i%3], i))
	}
	for i := range 60 {
		put("hashed", fmt.Sprint("k\xff", i), "v")
	}
	for i := range 20 {
		put("shop", fmt.Sprintf("large/%02d", i), strings.Repeat("x", 500_000))
	}
	put("shop", "odd/"+markup, markup+"\n\u202eend", client.TTL(time.Hour))
	put("shop", "odd/id", `{"id":9007199254740993,"tags":[],"a":"x,\"y\":[z"}`)
	put("shop", "odd/\xff\x00", "\x89PNG\x00<b>")
	wg.Wait()
}

func (d *dashboard) open(t *testing.T, tab, keyspace, prefix string) *browsertest.Tab {
	p := browsertest.Open(t, d.browser, d.url+"/#/"+tab, browsertest.Laptop)
	p.Fill("#keyspace", keyspace)
	p.Fill("#prefix", prefix)
	if tab == "keys" {
		browse(p, prefix)
	}
	return p
}

func browse(p *browsertest.Tab, prefix string) {
	p.Fill("#prefix", prefix)
	turn(p, "#browse")
}

// turn clicks a button that loads a page of records, and returns the keys.
func turn(p *browsertest.Tab, button string) []string {
	p.Click(button)
	p.Await(`!document.querySelector("[aria-busy]")`)
	return p.Texts(`#records [data-label="key"]`)
}

func (d *dashboard) tuples(t *testing.T) {
	for _, tenant := range []string{"acme", "acme2"} {
		_, err := d.DB.Keyspace("shop").Put(t.Context(), tuple.MustPack(tenant, markup), []byte("{}"))
		require.NoError(t, err)
	}
	want := tuple.Tuple{"acme", markup}.String()
	p := d.open(t, "keys", "shop", `("acme")`)
	require.Equal(t, []string{want}, p.Texts(`#records [data-label="key"]`))
	p.Click(`[data-open="0"]`)
	p.AwaitText("#record", want)
}

func (d *dashboard) paging(t *testing.T) {
	const next, previous = `[data-turn="next"]`, `[data-turn="previous"]`
	p := d.open(t, "keys", "shop", "order/00")
	p.AwaitText("#records", "Records 1 to 50")
	keys := turn(p, next)
	require.Equal(t, []string{"order/0050", "order/0099"}, []string{keys[0], keys[len(keys)-1]})
	require.Equal(t, []string{"Next ›"}, p.Texts("#records :disabled"), "a full last page has no successor")
	require.Equal(t, "order/0000", turn(p, previous)[0])

	browse(p, "large/") // a page ends early when its values are large
	keys = p.Texts(`#records [data-label="key"]`)
	require.Less(t, len(keys), 20)
	require.Len(t, append(keys, turn(p, next)...), 20)

	browse(p, "nothing")
	p.AwaitText("#records", "No key begins with this prefix.")

	p.Fill("#keyspace", "hashed")
	var want []string
	for i := range 60 {
		want = append(want, fmt.Sprint(`k\xff`, i))
	}
	require.ElementsMatch(t, want, append(turn(p, "#browse"), turn(p, next)...))
	p.Clean()
}

func (d *dashboard) records(t *testing.T) {
	p := d.open(t, "keys", "shop", "odd/")
	require.Equal(t, []string{"odd/" + markup, "odd/id", `odd/\xff\x00`}, p.Texts(`#records [data-label="key"]`))
	value := func(i int, key string) string {
		p.Click(fmt.Sprintf(`[data-open="%d"]`, i))
		p.AwaitText("#record h3", key)
		return p.Texts("#record pre")[0]
	}
	require.Equal(t, markup+"\n"+`\xe2\x80\xaeend`, value(0, markup))
	item, err := d.DB.Keyspace("shop").Get(t.Context(), []byte("odd/"+markup))
	require.NoError(t, err)
	require.Equal(t, item.Timestamp.String(), p.Texts("#record dd")[1])
	require.Contains(t, p.Texts("#record dd")[2], item.Expires.Time().UTC().Format(time.DateTime))
	requireOnlyText(t, p)

	require.Equal(t, "{\n  \"id\": 9007199254740993,\n  \"tags\": [],\n  \"a\": \"x,\\\"y\\\":[z\"\n}", value(1, "odd/id"))
	require.Equal(t, "never", p.Texts("#record dd")[2])
	p.Look("record")
	require.Regexp(t, `^00000  89 50 4e 47 00 3c 62 3e +\.PNG\.<b>$`, value(2, `\xff`))
	p.Click(`[data-format="text"]`)
	require.Equal(t, []string{`\x89PNG\x00<b>`}, p.Texts("#record pre"))

	browse(p, `odd/\xff`)
	require.Equal(t, []string{`odd/\xff\x00`}, p.Texts(`#records [data-label="key"]`))
	browse(p, "large/07")
	require.Len(t, value(0, "large/07"), 500_000)
	require.True(t, browsertest.Eval[bool](p, `document.documentElement.scrollWidth <= innerWidth`))
	p.Clean()
}

func requireOnlyText(t *testing.T, p *browsertest.Tab) {
	t.Helper()
	require.Empty(t, p.Texts("img, [onerror], bdi *, pre *"))
	require.Equal(t, "Locus", browsertest.Eval[string](p, `document.title`))
}

// query fills the query box with pairs of a field and its text, runs the query, and returns the cells of the result.
func query(p *browsertest.Tab, fields ...string) []string {
	browsertest.Eval[bool](p, `document.getElementById("query-form").reset() === undefined`)
	for i := 0; i < len(fields); i += 2 {
		p.Fill("#query-"+fields[i], fields[i+1])
	}
	p.Click("#run")
	p.Await(`document.getElementById("cancel").hidden`)
	return p.Texts("#result td")
}

func (d *dashboard) queries(t *testing.T) {
	p := d.open(t, "query", "shop", "order/")
	require.Equal(t, []string{"Rome", "3", "9", "Oslo", "3", "12", markup, "3", "15"},
		query(p, "where", "total < 9", "group", "city", "aggregates", "count(), sum(total) as sum", "by", "sum asc"))
	p.AwaitText("#result", "9 of 1,100 records matched")
	requireOnlyText(t, p)
	p.Look("query")
	require.Equal(t, []string{"order/1099", "order/1098"}, query(p, "select", "key", "by", "total desc", "top", "2"))
	require.Equal(t, []string{"Rome 2"}, query(p, "where", "total < 4", "aggregates", "topk(city, 1)"))

	require.Len(t, query(p, "select", "total"), 1000)
	p.AwaitText("#result", "The first 1,000 rows")
	require.Len(t, query(p, "group", "total"), 2*1000)
	p.AwaitText("#result", "The first 1,000 rows of 1,100 groups")

	query(p, "where", "totl > 1")
	p.AwaitText("#result .note", "No record has a field totl. Did you mean total?")
	query(p, "aggregates", "sum(city)")
	p.AwaitText("#result .note", "has the wrong type in 1,100 records")
	query(p, "where", markup)
	p.AwaitText("#result [role=alert]", "<img src=x")
	requireOnlyText(t, p)

	p.Fill("#prefix", "odd/id")
	require.Equal(t, []string{"9007199254740993", `x,"y":[z`, "[]", "null"}, query(p, "select", "id, a, tags, b"))
	p.Fill("#prefix", `odd/\xff`)
	require.Equal(t, []string{`odd/\xff\x00`}, query(p, "select", "key"))
	p.Fill("#prefix", "large/")
	query(p, "select", "value")
	p.AwaitText("#result [role=alert]", "The result is larger than 8.0 MB")
	p.Clean(http.StatusBadRequest)
}

func (d *dashboard) havingAndOffset(t *testing.T) {
	p := d.open(t, "query", "shop", "order/")
	require.Equal(t, []string{"Oslo", "12"},
		query(p, "where", "total < 9", "group", "city", "aggregates", "sum(total) as sum", "having", "sum(total) > 9", "by", "sum desc", "offset", "1"))
	p.Clean()
}

// cancelling: the browser ends its request, upon which the HTTP API stops the work.
func (d *dashboard) cancelling(t *testing.T) {
	p := d.open(t, "query", "default", "")
	p.Click("#run")
	request := <-d.held
	p.Click("#cancel")
	<-request.Done()
	p.AwaitText("#result", "The query was cancelled.")
	p.Clean()
}

// dropped: the page counts keyspaces and ranges as the cluster does, also after a drop.
func (d *dashboard) dropped(t *testing.T) {
	p := browsertest.Open(t, d.browser, d.url, browsertest.Laptop)
	p.AwaitText("#figures", "3 keyspaces")
	require.NoError(t, d.DB.DropKeyspace(t.Context(), "shop"))
	p.AwaitText("#figures", "2 keyspaces")
	require.NotContains(t, p.Texts("#map h3"), "shop")
	counts := browsertest.Eval[[]int](p, `[".figure:nth-child(2) b", "#map .title > span", "#nodes tr:nth-child(1) [data-label=replicas]"].map((s) =>
		[...document.querySelectorAll(s)].reduce((sum, e) => sum + parseInt(e.textContent), 0))`)
	require.Equal(t, []int{counts[0], counts[0], counts[0]}, counts)
	p.Clean()
}

// graphs: one node shows the samples of all, also after a reload and while one is down.
func (d *dashboard) graphs(t *testing.T) {
	lines := func(graph string) string {
		return `[...document.querySelectorAll("#graph-` + graph + ` path")].filter((p) => p.getAttribute("d")).length`
	}
	p := browsertest.Open(t, d.browser, d.url, browsertest.Laptop)
	for _, graph := range []string{"requests", "stalled", "disk", "memory"} {
		p.Await(lines(graph) + " === 3")
	}
	p.Await(lines("p50") + " > 0 && " + lines("p99") + " > 0")
	require.NotEqual(t, "4/s", p.Texts("#graph-requests text")[2], "the axis has grown for the writes")
	for _, graph := range []string{"disk", "memory"} {
		p.Await(`/s3 [\d.]+ [kMG]B/.test(document.querySelector("#graph-` + graph + ` .legend").textContent)`)
	}

	require.NoError(t, d.Nodes[2].Stop(t.Context()))
	require.NoError(t, chromedp.Do(p.Context, chromedp.Reload()))
	p.AwaitText("#history-title", "s3 (no data)")
	require.Equal(t, 3, browsertest.Eval[int](p, lines("memory")), "its earlier samples remain")
	p.Clean()
}
