package web

import (
	"context"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// screenshots is the environment variable with a folder into which these tests write what they see, as PNG files.
const screenshots = "LOCUS_SCREENSHOTS"

// browser starts Chromium, which ends with the test. Without one the test is skipped.
func browser(t *testing.T) context.Context {
	t.Helper()
	path := ""
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if found, err := exec.LookPath(name); err == nil {
			path = found
			break
		}
	}
	if path == "" {
		t.Skip("no browser: install chromium, so that the page is tested as people see it")
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.DisableGPU,
		chromedp.Flag("disable-component-update", true), chromedp.Flag("disable-quic", true),
		chromedp.Flag("ignore-certificate-errors", true)) // of the test's own server
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox) // Chromium does not start as root otherwise
	}
	ctx, cancel := chromedp.NewExecAllocator(t.Context(), options...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	require.NoError(t, chromedp.Do(ctx, chromedp.Navigate("about:blank")))
	return ctx
}

// tab is the page of a cluster in a tab of its own.
type tab struct {
	t   *testing.T
	ctx context.Context
	mu  struct {
		sync.Mutex
		console []string
	}
}

type screen struct {
	width, height int64
	colours       string // light or dark
}

var laptop, phone = screen{1280, 800, "light"}, screen{360, 740, "dark"}

// openTab opens the page, and waits until it shows the cluster. Whatever the page writes to the console fails the test:
// exceptions, and what the page's policy has refused.
func openTab(t *testing.T, browser context.Context, url string, s screen) *tab {
	t.Helper()
	ctx, cancel := chromedp.NewContext(browser)
	t.Cleanup(cancel)
	tab := &tab{t: t, ctx: ctx}
	require.NoError(t, chromedp.Do(ctx, chromedp.EmulateViewport(s.width, s.height)))
	_, err := chromedp.Call(ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: s.colours}}})
	require.NoError(t, err)
	messages := chromedp.Console(ctx)
	go func() {
		for m, err := range messages {
			if err != nil {
				return
			}
			tab.mu.Lock()
			tab.mu.console = append(tab.mu.console, m.String())
			tab.mu.Unlock()
		}
	}()
	require.NoError(t, chromedp.Do(ctx, chromedp.Navigate(url)))
	tab.await(`document.querySelector("canvas") !== null`)
	return tab
}

func (p *tab) clean() {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	require.Empty(p.t, p.mu.console)
}

// await waits until an expression is true.
func (p *tab) await(expression string) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, 30*time.Second)
	defer cancel()
	_, err := chromedp.Run(ctx, chromedp.Poll[bool](expression))
	require.NoError(p.t, err, expression)
}

func eval[T any](p *tab, expression string) T {
	p.t.Helper()
	v, err := chromedp.Run(p.ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
	require.NoError(p.t, err, expression)
	return v
}

// look writes a picture of the page as it is on the screen, if somebody wants to see it.
func (p *tab) look(name string) {
	p.t.Helper()
	if dir := os.Getenv(screenshots); dir != "" {
		png, err := chromedp.Run(p.ctx, chromedp.CaptureScreenshot())
		require.NoError(p.t, err)
		require.NoError(p.t, os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644))
	}
}

func serve(t *testing.T, c *cluster) string {
	p := New(1, c.open)
	t.Cleanup(p.Close)
	s := httptest.NewServer(p)
	t.Cleanup(s.Close)
	return s.URL
}

func TestInBrowser(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a browser")
	}
	b := browser(t)
	t.Run("users' text stays text", func(t *testing.T) { textStaysText(t, b) })
	t.Run("10,000 ranges", func(t *testing.T) { manyRanges(t, b) })
	t.Run("jobs", func(t *testing.T) { jobsShown(t, b) })
	t.Run("damage", func(t *testing.T) { damageShown(t, b) })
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
	p := openTab(t, b, serve(t, c), laptop)
	p.await(`document.querySelector("h3").textContent.includes("<img src=x")`)
	require.Equal(t, image, eval[string](p, `document.querySelector("#functions bdi").textContent`))
	require.Contains(t, eval[string](p, `document.getElementById("hot").textContent`), `\xff\x00`)
	require.Zero(t, eval[int](p, `document.querySelectorAll("img, [onerror], [onclick], bdi *").length`))
	require.NotContains(t, eval[string](p, `document.title`), "taken over")
	require.True(t, eval[bool](p, `document.documentElement.scrollWidth <= innerWidth`), "long keys are wrapped")
	p.look("hostile")
	p.clean()
}

// manyRanges: a click that redraws the whole page is done before people notice a delay.
func manyRanges(t *testing.T, b context.Context) {
	c := newCluster("orders", manyStarts()...)
	c.ranges[4000].Leaseholder, c.ranges[7000].Requests = 0, 2400
	c.ranges[2000].Replicas = c.ranges[2000].Replicas[:2]
	p := openTab(t, b, serve(t, c), laptop)
	took := eval[float64](p, `(() => {
		const times = [];
		for (let i = 0; i < 10; i++) {
			const begun = performance.now();
			document.querySelector("button[data-node]").click();
			times.push(performance.now() - begun);
		}
		return Math.min(...times);
	})()`)
	t.Logf("drawn in %.0f ms", took)
	require.Less(t, took, 2000.0, "on a busy machine")
	require.Less(t, eval[int](p, `document.querySelectorAll("*").length`), 1000)
	p.look("many")
	p.clean()
}

// jobsShown: a job that needs somebody comes first and says why, in its function's words, which stay text.
func jobsShown(t *testing.T, b context.Context) {
	c := newCluster("orders", "d", "k")
	c.jobs = someJobs()
	for name, s := range map[string]screen{"jobs": laptop, "jobs-phone": phone} {
		p := openTab(t, b, serve(t, c), s)
		require.Equal(t, "stuck", eval[string](p, `document.querySelector("#jobs bdi").textContent`))
		require.Contains(t, eval[string](p, `document.querySelector("#jobs .trouble").textContent`), `at key "eu/17": <img src=x>`)
		require.Zero(t, eval[int](p, `document.querySelectorAll("img").length`))
		require.True(t, eval[bool](p, `document.documentElement.scrollWidth <= innerWidth`))
		eval[bool](p, `document.getElementById("jobs").scrollIntoView() === undefined`)
		p.look(name)
		p.clean()
	}
}

// damageShown: nodes say what their checks have found, and the map leads to the ranges whose replicas differ.
func damageShown(t *testing.T, b context.Context) {
	c := damagedCluster()
	for name, s := range map[string]screen{"damage": laptop, "damage-phone": phone} {
		p := openTab(t, b, serve(t, c), s)
		require.Contains(t, eval[string](p, `document.getElementById("state").textContent`), "locus range check RANGE --repair")
		require.Contains(t, eval[string](p, `document.getElementById("nodes").textContent`), "1 of 2 equal 1 damaged here")
		eval[bool](p, `document.querySelector("button.trouble").click() === undefined`)
		require.Contains(t, eval[string](p, `document.querySelector(".details").textContent`), "s3 damaged they differ")
		require.True(t, eval[bool](p, `document.documentElement.scrollWidth <= innerWidth`))
		p.look(name)
		p.clean()
	}
}

// overTLS: the page is the same over HTTPS, and needs nothing that comes without.
func overTLS(t *testing.T, b context.Context) {
	p := New(1, newCluster("orders", "d", "k").open)
	t.Cleanup(p.Close)
	s := httptest.NewTLSServer(p)
	t.Cleanup(s.Close)
	tab := openTab(t, b, s.URL, laptop)
	require.Equal(t, "https:", eval[string](tab, `location.protocol`))
	require.Contains(t, eval[string](tab, `document.querySelector("h3").textContent`), "orders")
	tab.clean()
}

// keyboard: all that a pointer can do, keys can do too, and a screen reader hears which range is chosen.
func keyboard(t *testing.T, b context.Context) {
	p := openTab(t, b, serve(t, newCluster("orders", "d", "k", "o")), laptop)
	eval[bool](p, `document.querySelector("canvas").focus() === undefined`)
	for _, step := range []struct{ key, title, says string }{
		{kb.ArrowRight, "Range 10", "range 10, from the start to d"},
		{kb.ArrowRight, "Range 11", "range 11, from d to k"},
		{kb.End, "Range 13", "range 13, from o to the end"},
		{kb.ArrowLeft, "Range 12", "range 12, from k to o"},
		{kb.Home, "Range 10", "range 10, from the start to d"},
	} {
		require.NoError(t, chromedp.Do(p.ctx, chromedp.KeyEvent(step.key)))
		require.Equal(t, step.title, eval[string](p, `document.querySelector(".details h4").textContent`))
		require.Contains(t, eval[string](p, `document.activeElement.getAttribute("aria-valuetext")`), step.says)
	}
	p.look("details")
	require.NoError(t, chromedp.Do(p.ctx, chromedp.KeyEvent(kb.Escape)))
	require.True(t, eval[bool](p, `document.querySelector(".details").hidden`))
	p.clean()
}

// onPhone: nothing is wider than the screen, and the details of a range can be seen where its map is higher than that.
func onPhone(t *testing.T, b context.Context) {
	starts := append(manyStarts(), "d"+strings.Repeat("/long", 30))
	p := openTab(t, b, serve(t, newCluster("orders-of-a-customer-with-a-long-name", starts...)), phone)
	require.Equal(t, 360, eval[int](p, `document.documentElement.scrollWidth`))
	p.look("phone")
	eval[bool](p, `document.querySelector("canvas").scrollIntoView() === undefined`)
	require.NoError(t, chromedp.Do(p.ctx, chromedp.TapXY(200, 300)))
	p.await(`!document.querySelector(".details").hidden`)
	for _, end := range []string{"top", "bottom"} {
		at := eval[float64](p, `document.querySelector(".details").getBoundingClientRect().`+end)
		require.True(t, at > 0 && at <= 740, "%s: %v", end, at)
	}
	require.Equal(t, 360, eval[int](p, `document.documentElement.scrollWidth`))
	p.look("phone-details")
	p.clean()
}

// hidden: a page that nobody sees asks nothing.
func hidden(t *testing.T, b context.Context) {
	p := openTab(t, b, serve(t, newCluster("orders")), laptop)
	const asked = `performance.getEntriesByType("resource").length`
	eval[bool](p, `Object.defineProperty(document, "hidden", { value: true, configurable: true }) === document`)
	eval[bool](p, `document.dispatchEvent(new Event("visibilitychange"))`)
	before := eval[int](p, asked)
	require.Equal(t, before, eval[int](p, `new Promise((done) => setTimeout(() => done(`+asked+`), 4000))`))
	eval[bool](p, `delete document.hidden && document.dispatchEvent(new Event("visibilitychange"))`)
	p.await(asked + ` > 1`)
	p.clean()
}

// nodeGone: what the page shows is marked as old, and the other nodes' pages are named.
func nodeGone(t *testing.T, b context.Context) {
	page := New(1, newCluster("orders", "m").open)
	defer page.Close()
	s := httptest.NewServer(page)
	p := openTab(t, b, s.URL, laptop)
	s.CloseClientConnections()
	s.Close()
	p.await(`document.getElementById("state").textContent.includes("does not answer")`)
	require.Equal(t, "s2 s3", eval[string](p, `[...document.querySelectorAll("#state a")].map((a) => a.textContent).join(" ")`))
	require.Equal(t, "http://127.0.0.1:27402/", eval[string](p, `document.querySelector("#state a").href`))
	p.look("gone")
}
