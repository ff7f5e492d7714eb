package web

import (
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func get(t *testing.T, p *Page, path string) *httptest.ResponseRecorder {
	t.Helper()
	w := httptest.NewRecorder()
	p.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
	return w
}

// TestManyTabs: the cluster is asked once for all who look, and not at all when nobody does.
func TestManyTabs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("orders", "m")
		p := New(1, c.open)
		defer p.Close()
		for range 10 {
			var tabs sync.WaitGroup
			for range 10 {
				tabs.Go(func() { require.Equal(t, http.StatusOK, get(t, p, "/cluster.json").Code) })
			}
			tabs.Wait()
			time.Sleep(time.Second)
		}
		require.InDelta(t, 4, c.asked.Load(), 1, "ten seconds, at most every two")
		asked := c.asked.Load()
		time.Sleep(time.Hour)
		require.Equal(t, asked, c.asked.Load())
	})
}

// TestSlowCluster: while the cluster takes its time, those who look get the last answer at once, with its age; but not
// one that is too old.
func TestSlowCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("orders")
		p := New(1, c.open)
		defer p.Close()
		first := get(t, p, "/cluster.json")
		require.Equal(t, "0", first.Header().Get("Locus-Age"))
		again := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/cluster.json", nil)
		again.Header.Set("If-None-Match", first.Header().Get("ETag"))
		same := httptest.NewRecorder()
		p.ServeHTTP(same, again)
		require.Equal(t, http.StatusNotModified, same.Code, "who has it does not get it again")
		c.hangs = make(chan struct{})
		time.Sleep(3 * time.Second)
		begun := time.Now()
		require.Equal(t, "3080", get(t, p, "/cluster.json").Header().Get("Locus-Age"))
		require.Less(t, time.Since(begun), 100*time.Millisecond)

		time.Sleep(8 * time.Second)
		time.AfterFunc(time.Second, func() { close(c.hangs) })
		w := get(t, p, "/cluster.json")
		require.Equal(t, http.StatusOK, w.Code)
		require.Greater(t, time.Since(begun), 9*time.Second, "it waited for the new answer")
	})
}

// TestErrors: what keeps the node from answering is told, and the next question may succeed.
func TestErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("orders")
		c.err = errors.New("<b>no node answers</b>")
		p := New(1, c.open)
		w := get(t, p, "/cluster.json")
		require.Equal(t, http.StatusServiceUnavailable, w.Code)
		require.Equal(t, "<b>no node answers</b>\n", w.Body.String())
		require.Contains(t, w.Header().Get("Content-Type"), "text/plain")
		c.err = nil
		time.Sleep(rest)
		require.Equal(t, http.StatusOK, get(t, p, "/cluster.json").Code)

		p.Close()
		time.Sleep(time.Minute)
		require.Equal(t, http.StatusOK, get(t, p, "/cluster.json").Code, "the last answer is still there")
	})
	p := New(1, newCluster("orders").open)
	p.Close()
	require.Equal(t, http.StatusServiceUnavailable, get(t, p, "/cluster.json").Code)
}

// TestStateIsThatOfStatus: the page says the same as locus status, and names its own node whichever has answered.
func TestStateIsThatOfStatus(t *testing.T) {
	c := newCluster("orders", "m")
	c.status.SuspectNodes = 2
	c.status.LiveNodes = 1
	c.status.Unavailable = 2
	c.status.LocalView = &client.LocalView{Store: 2, Age: 1500 * time.Millisecond}
	c.nodes[0].State, c.nodes[2].State = "suspect", "suspect"
	p := New(1, c.open)
	defer p.Close()
	var v clusterState
	require.NoError(t, json.Unmarshal(get(t, p, "/cluster.json").Body.Bytes(), &v))
	require.Equal(t, "no placement driver answers, 2 of 3 nodes silent for a while, 2 of 2 ranges have no leaseholder", v.Missing)
	require.Equal(t, "lost by 2 ranges: start s1 (10.0.0.1:7400) or s3 (10.0.0.3:7400) again", v.Warnings[0].Lines[0])
	require.Equal(t, &localSource{2, 1.5}, v.Local)
	require.EqualValues(t, 1, v.Store)
	require.Equal(t, []int{unserved, unserved}, v.Keyspaces[0].State, "the node of s2 still takes itself for the leaseholder")
}

// TestFunctionsOfThePage: those that took most time come first, and those that have not run yet last.
func TestFunctionsOfThePage(t *testing.T) {
	c := newCluster("orders")
	c.stats.Functions = []client.FunctionStats{
		{Name: "a", Version: 1, Calls: 1, Time: time.Second}, {Name: "a", Version: 2, Calls: 9, Time: time.Minute}, {Name: "native", Calls: 3},
	}
	c.functions = []client.FunctionInfo{{Name: "a", Version: 1}, {Name: "a", Version: 2, Active: true}, {Name: "new", Version: 1, Active: true}, {Name: "native"}}
	require.Equal(t, []function{
		{Name: "a", Version: 2, Active: true, Calls: 9, Seconds: 60}, {Name: "a", Version: 1, Calls: 1, Seconds: 1},
		{Name: "native", Active: true, Calls: 3}, {Name: "new", Version: 1, Active: true},
	}, functionsOf(&c.facts))
}

// TestDocument: the page is one document, and its policy allows no script but its own.
func TestDocument(t *testing.T) {
	p := New(1, newCluster("orders").open)
	defer p.Close()
	w := get(t, p, "/")
	require.Equal(t, http.StatusOK, w.Code)
	html := w.Body.String()
	require.NotContains(t, html, "/*style*/")
	require.NotContains(t, html, "/*script*/")
	_, script, _ := strings.Cut(html, `<script type="module">`)
	script, _, _ = strings.Cut(script, "</script>")
	require.Contains(t, w.Header().Get("Content-Security-Policy"), "script-src '"+hashOf(script)+"'")
	require.NotContains(t, w.Header().Get("Content-Security-Policy"), "unsafe")
	require.Equal(t, http.StatusNotFound, get(t, p, "/page/page.js").Code)
}

// TestContrast: texts can be read in light and dark, by the measure of WCAG 2.1 (1.4.3).
func TestContrast(t *testing.T) {
	css, err := files.ReadFile("page/page.css")
	require.NoError(t, err)
	light, dark, ok := strings.Cut(string(css), "prefers-color-scheme: dark")
	require.True(t, ok)
	for name, style := range map[string]string{"light": light, "dark": dark} {
		colours := make(map[string]float64) // luminance by name
		for _, m := range regexp.MustCompile(`--(\w+): #(\w\w)(\w\w)(\w\w);`).FindAllStringSubmatch(style, -1) {
			for i, weight := range []float64{0.2126, 0.7152, 0.0722} {
				v, err := strconv.ParseUint(m[2+i], 16, 8)
				require.NoError(t, err)
				colours[m[1]] += weight * math.Pow((float64(v)/255+0.055)/1.055, 2.4)
			}
		}
		for _, pair := range []string{
			"ink card", "ink page", "ink bar", "ink goodtint", "ink badtint", "soft card", "soft page", "accent card", "accent tint",
			"accent badtint", "good card", "good goodtint", "bad card", "bad page", "bad goodtint", "bad badtint",
		} {
			text, ground, _ := strings.Cut(pair, " ")
			require.Contains(t, colours, text)
			require.Contains(t, colours, ground)
			a, b := colours[text], colours[ground]
			require.GreaterOrEqual(t, (max(a, b)+0.05)/(min(a, b)+0.05), 4.5, "%s: %s", name, pair)
		}
	}
}
