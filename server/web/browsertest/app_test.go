//go:build integration

package browsertest_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server/web/browsertest"
)

// TestAppInBrowser opens the page of a TypeScript app whose functions fail in several ways.
func TestAppInBrowser(t *testing.T) {
	const markup = `<img src=x onerror=alert(1)>`
	b := browsertest.Start(t)
	c := locustest.New(t)
	deployWith := deployBlog(t, c)
	call := func(function string, argument any) error {
		_, err := client.NewFunc[any, any](function).Call(t.Context(), c.DB.App("blog"), argument)
		return err
	}
	require.NoError(t, call("publish", map[string]any{"id": 0, "title": markup}))
	for id := 1; id <= 50; id++ {
		require.NoError(t, call("publish", map[string]any{"id": id, "title": "How to keep a sourdough starter alive"}))
	}
	out, err := deployWith(`export const addSlug = migration({ on: posts }, (tx, post: any) => {
		if (post.id === 13) throw new Error("no slug fits");
		posts.put(tx, { ...post, editor: "ann" });
	});`)
	require.Error(t, err, out)
	require.Error(t, call("comment", markup))
	require.Error(t, call("excerpt", 99))

	tall := browsertest.Screen{Width: 1280, Height: 1600, Colours: "light"}
	p := browsertest.Open(t, b, "http://"+c.Nodes[0].HTTPAddr()+"/#/apps", tall)
	p.Click(`#app-links a[href="#/apps/blog"]`)
	p.AwaitText("#app-title", "deploy")
	p.AwaitText("#app-migrations [role=alert]", "addSlug stopped at row (13)")
	require.Equal(t, []string{"paused", "done"}, p.Texts(`#app-migrations [data-label="state"]`))
	p.AwaitText("#app-errors", "no slug fits")
	p.AwaitText("#app-errors", "TypeError")
	p.AwaitText("#app-errors pre", "at firstWords (main.ts:")
	p.AwaitText("#app-errors", "spam: "+markup)
	p.AwaitText(`#app-later [data-label="waiting"]`, "51")
	p.AwaitText("#app-dead", `(null, "posts", 7)`)
	p.AwaitText(`[data-key="blog:index"] [data-label="kind"]`, "trigger")
	p.AwaitText(`[data-key="blog:comment"] [data-label="failed"]`, "1")

	// A rate needs calls between two answers of the node.
	require.Eventually(t, func() bool {
		return call("excerpt", 1) == nil && p.Texts(`[data-key="blog:excerpt"] [data-label="rate"]`)[0] != "–"
	}, time.Minute, 10*time.Millisecond)
	require.Regexp(t, `^[\d.]+ [µm]?s$`, p.Texts(`[data-key="blog:excerpt"] [data-label="latency"]`)[0])

	p.AwaitText("#app-records", "There are no rows.") // of the first table
	p.Click(`[data-table="posts"]`)
	p.AwaitText("#app-records", markup)
	require.Equal(t, []string{"id", "title", "tags", "meta", "editor", "slug"}, p.Texts("#app-records th"))
	require.Empty(t, p.Texts("#app img"))
	p.Look("app")
	p.Click("[data-next]")
	p.AwaitText("#app-pages", "page 2")
	require.Equal(t, []string{"50"}, p.Texts(`#app-records [data-label="id"]`))
	p.Click("#app-pages button")
	p.AwaitText("#app-pages", "page 1")
	require.Len(t, p.Texts(`#app-records [data-label="id"]`), 50)

	p.Resize(browsertest.Phone.Width, 2200)
	p.Look("app-phone")
	require.True(t, browsertest.Eval[bool](p, "document.documentElement.scrollWidth <= innerWidth"))
	p.Clean()

	browsertest.Eval[string](p, `location.hash = "#/apps/nothing"`)
	p.AwaitText("#app-title", "there is no such app")
	require.False(t, browsertest.Eval[bool](p, `document.getElementById("app-errors").checkVisibility()`))
}

// deployBlog builds and deploys testdata/blog.ts. It returns a function that adds code, and deploys again.
func deployBlog(t *testing.T, c *locustest.Cluster) func(code string) (string, error) {
	testflag.Program(t, "npm")
	source, err := filepath.Abs("testdata/blog.ts")
	require.NoError(t, err)
	dir := t.TempDir()
	run := func(script, argument string) (string, error) {
		sh := exec.Command("sh", "-ec", script, clustertest.Binary(t), argument)
		sh.Dir, sh.Env = dir, append(os.Environ(), "LOCUS_ADDR="+c.Addrs()[0])
		out, err := sh.CombinedOutput()
		return string(out), err
	}

	out, err := run(`
		"$0" fn new --app --lang ts blog && cd blog
		cp "$1" main.ts
		npm install --no-audit --omit dev
		"$0" deploy`, source)
	require.NoError(t, err, out)
	return func(code string) (string, error) { return run(`cd blog; echo "$1" >> main.ts; "$0" deploy`, code) }
}
