// Package browsertest drives Chromium for the tests of the dashboard. It is a module of its own, together with those
// tests, so that the main module does not depend on chromedp.
package browsertest

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/locuskv/locus/internal/testutil/testflag"
)

// screenshots is the environment variable with a folder into which tests write what they see, as PNG files.
const screenshots = "LOCUS_SCREENSHOTS"

// Start starts Chromium, which ends with the test. Without one, or with -short, the test is skipped.
func Start(t *testing.T) context.Context {
	t.Helper()
	if testing.Short() {
		t.Skip("starts a browser")
	}
	path := ""
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if found, err := exec.LookPath(name); err == nil {
			path = found
			break
		}
	}
	if path == "" {
		testflag.Missing(t, "chromium")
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
	if err := chromedp.Do(ctx, chromedp.Navigate("about:blank")); err != nil {
		t.Fatal(err)
	}
	return ctx
}

// Tab is the dashboard in a tab of its own. Its methods fail the test on any error.
type Tab struct {
	// Context is for actions of chromedp.
	Context context.Context

	t  *testing.T
	mu struct {
		sync.Mutex
		console []string
	}
}

// Screen is the size of a tab, and its colour scheme: light or dark.
type Screen struct {
	Width, Height int64
	Colours       string
}

// The screens of most tests.
var Laptop, Phone = Screen{1280, 800, "light"}, Screen{360, 740, "dark"}

// Open opens the dashboard, and waits until it shows the cluster.
func Open(t *testing.T, browser context.Context, url string, s Screen) *Tab {
	t.Helper()
	p := Visit(t, browser, url, s)
	p.AwaitText("#cluster", "node s")
	return p
}

// Visit opens any page.
func Visit(t *testing.T, browser context.Context, url string, s Screen) *Tab {
	t.Helper()
	ctx, cancel := chromedp.NewContext(browser)
	t.Cleanup(cancel)
	p := &Tab{t: t, Context: ctx}
	p.Resize(s.Width, s.Height)
	_, err := chromedp.Call(ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: s.Colours}}})
	p.check(err)
	messages := chromedp.Console(ctx)
	go func() {
		for m, err := range messages {
			if err != nil {
				return
			}
			p.mu.Lock()
			p.mu.console = append(p.mu.console, m.String())
			p.mu.Unlock()
		}
	}()
	p.check(chromedp.Do(ctx, chromedp.Navigate(url)))
	return p
}

func (p *Tab) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// Resize changes the size of the tab, and waits until the page has had two frames to adapt.
func (p *Tab) Resize(width, height int64) {
	p.t.Helper()
	p.check(chromedp.Do(p.Context, chromedp.EmulateViewport(width, height)))
	Eval[bool](p, `new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(() => done(true))))`)
}

// Clean fails the test if the console has a message, such as an exception or a refusal by the page's policy. It ignores
// the browser's own reports of responses with the expected statuses.
func (p *Tab) Clean(expected ...int) {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.mu.console {
		if !slices.ContainsFunc(expected, func(status int) bool { return strings.Contains(m, fmt.Sprint("responded with a status of ", status)) }) {
			p.t.Errorf("in the console: %s", m)
		}
	}
}

// Await waits until an expression is true.
func (p *Tab) Await(expression string) {
	p.t.Helper()
	for deadline := time.Now().Add(time.Minute); !Eval[bool](p, "Boolean("+expression+")"); time.Sleep(30 * time.Millisecond) {
		if time.Now().After(deadline) {
			p.t.Fatalf("never true: %s\nconsole: %q\n%s", expression, p.messages(), Eval[string](p, `document.body.innerText.slice(0, 3000)`))
		}
	}
}

func (p *Tab) messages() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.mu.console)
}

// AwaitText waits until an element is visible and contains a text.
func (p *Tab) AwaitText(selector, text string) {
	p.t.Helper()
	p.Await(fmt.Sprintf(`[...document.querySelectorAll(%s)].some((e) => e.checkVisibility() && e.textContent.includes(%s))`, quote(selector), quote(text)))
}

// Texts returns the text of each element that matches a selector.
func (p *Tab) Texts(selector string) []string {
	p.t.Helper()
	return Eval[[]string](p, fmt.Sprintf(`[...document.querySelectorAll(%s)].map((e) => e.textContent)`, quote(selector)))
}

// Click clicks the first element that matches a selector, as soon as it is visible.
func (p *Tab) Click(selector string) {
	p.t.Helper()
	p.Await(fmt.Sprintf(`((e) => e?.checkVisibility() && (e.click(), true))(document.querySelector(%s))`, quote(selector)))
}

// Fill sets the value of an input, or selects an option as soon as it exists.
func (p *Tab) Fill(selector, value string) {
	p.t.Helper()
	p.Await(fmt.Sprintf(`((e, v) => (e.value = v, e.value === v) && e.dispatchEvent(new Event("change")))(document.querySelector(%s), %s)`, quote(selector), quote(value)))
}

// Look writes a picture of what is on the screen, if somebody wants to see it.
func (p *Tab) Look(name string) {
	p.t.Helper()
	if dir := os.Getenv(screenshots); dir != "" {
		png, err := chromedp.Run(p.Context, chromedp.CaptureScreenshot())
		p.check(err)
		p.check(os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644))
	}
}

// Eval returns the value of an expression, or of its promise.
func Eval[T any](p *Tab, expression string) T {
	p.t.Helper()
	v, err := chromedp.Run(p.Context, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
	if err != nil {
		p.t.Fatalf("%s: %v", expression, err)
	}
	return v
}

func quote(text string) []byte {
	literal, _ := json.Marshal(text) // a string can always be marshaled
	return literal
}
