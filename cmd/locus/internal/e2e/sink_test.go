//go:build unix

package e2e

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestSinkProcesses: whether the process of a sink is killed, stopped or ended, the next one goes on, and a receiver that
// ignores what is not newer gets each change once. No secret is printed or stored.
func TestSinkProcesses(t *testing.T) {
	t.Parallel()
	var (
		mu     sync.Mutex
		last   string
		values []string
		posts  = map[string]int{} // by process
	)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		user, password, _ := r.BasicAuth()
		assert.Equal(t, "me:secret1 /secret2?secret3 secret4", fmt.Sprintf("%s:%s %s %s", user, password, r.URL, r.Header.Get("X-Token")))
		assert.Regexp(t, `^v1,\S{44}$`, r.Header.Get("webhook-signature"))
		posts[r.Header.Get("X-Process")]++
		for lines := bufio.NewScanner(r.Body); lines.Scan(); {
			var c struct{ Value, Timestamp string }
			assert.NoError(t, json.Unmarshal(lines.Bytes(), &c))
			if c.Timestamp > last {
				last, values = c.Timestamp, append(values, c.Value)
			}
		}
	}))
	t.Cleanup(receiver.Close)
	env := node(t)
	env["LOCUS_WEBHOOK_URL"] = strings.Replace(receiver.URL, "//", "//me:secret1@", 1) + "/secret2?secret3"
	env["LOCUS_WEBHOOK_SECRET"] = "whsec_" + strings.Repeat("secret55", 4)
	headers := filepath.Join(t.TempDir(), "headers")
	require.NoError(t, os.WriteFile(headers, []byte("# for the receiver\r\nX-Token: secret4\r\n"), 0o600))
	start := func(name, await string) *running {
		return startCommand(t, env, await, "sink", "webhook", "crm", "--takeover", "1", "--header-file", headers, "--header", "X-Process: "+name)
	}
	var want []string
	write := func() {
		want = append(want, fmt.Sprint(len(want)))
		locus(t, env, "put", "k", want[len(want)-1]).is(t, "")
	}
	arrives := func() {
		t.Helper()
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			mu.Lock()
			defer mu.Unlock()
			assert.Equal(t, want, values)
		}, 30*time.Second, 10*time.Millisecond)
	}

	a := start("a", "is sending changes to "+receiver.URL+"\n")
	b := start("b", "is on standby")
	write()
	arrives()
	require.NoError(t, a.Process.Kill())
	a.ends()
	write()
	arrives()

	require.NoError(t, b.Process.Signal(syscall.SIGSTOP))
	c := start("c", "is sending")
	write()
	arrives()
	mu.Lock()
	before := posts["b"]
	mu.Unlock()
	require.NoError(t, b.Process.Signal(syscall.SIGCONT))
	said := b.says(t, "was taken over") + b.says(t, "is on standby")
	mu.Lock()
	assert.Equal(t, before, posts["b"], "a process that was replaced has posted")
	mu.Unlock()

	require.NoError(t, c.Process.Signal(syscall.SIGTERM))
	status, errs := c.ends()
	require.Zero(t, status, errs)
	write()
	arrives()
	require.NotContains(t, said+locus(t, env, "job", "show", "crm", "-o", "json").out+locus(t, env, "job", "show", "crm").out, "secret")
	locus(t, env, "sink", "webhook", "crm", "--prefix", "other").fails(t, "a sink's keyspace, keys, --where and host cannot be changed")

	require.Zero(t, locus(t, env, "job", "cancel", "crm").code)
	status, errs = b.ends()
	require.Zero(t, status, errs)
	require.Contains(t, errs, "sink crm has been canceled")

	locus(t, env, "put", "k", "for no sink").is(t, "")
	start("d", "is sending") // a new job, which must not take the position of the old one
	write()
	arrives()
}
