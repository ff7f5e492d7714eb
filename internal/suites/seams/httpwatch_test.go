//go:build integration

package seams

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/retry"
)

// httpWatchRow promises to deliver each change once to an EventSource, however often that reconnects.
var httpWatchRow = &row{
	name: "http-watch",
	run:  runHTTPWatch,
	expect: expectations{
		restore:       endsWith("replaced"),
		rename:        endsWith("replaced"),
		recreate:      endsWith("replaced|does not exist"),
		flush:         goesOn,
		recovery:      endsWith("recover"),
		rebuild:       endsWith("another cluster|does not exist"), // the latter until the restore has ended
		fullDisk:      goesOn,
		quota:         goesOn,
		rateLimit:     goesOn,
		revokedGrant:  endsWith("permission_denied"),
		expiredToken:  endsWith("unauthenticated"),
		endedActivity: goesOn, // an EventSource reconnects after the failure
		merge:         goesOn,
		erasure:       goesOn,
		dayApart:      goesOnOrEndsWith("timestamp_unavailable"),
	},
}

func runHTTPWatch(c *cell) error {
	source := &eventSource{c: c, path: fmt.Sprint("/v1/watch/", c.row.name, "?resolved=", markInterval), retry: time.Second, changes: map[string][]string{}}
	for _, n := range slices.Backward(c.cluster.Nodes) { // so that it sees the writes that a recovery loses
		source.addresses = append(source.addresses, n.HTTPAddr())
	}
	ended := c.spawn(source.run)
	c.eventually("the watch has begun", func() bool { return source.locked(func() bool { return source.lastID != "" }) })

	var want []string
	write := func(value string) {
		c.put("a", value)
		c.put("z", value)
		want = append(want, "put "+value)
	}
	// delivered waits until the source has all changes of both ranges, or has given up.
	delivered := func() (err error) {
		c.eventually(fmt.Sprint("the changes are ", want), func() bool {
			select {
			case err = <-ended:
				return true
			default:
			}
			return source.locked(func() bool {
				return slices.Equal(source.changes["a"], want) && slices.Equal(source.changes["z"], want)
			})
		})
		return err
	}
	write("before")
	require.NoError(c, delivered())
	c.event(func() {
		source.disconnect()
		if !c.column.full {
			write("meanwhile")
		}
		if !c.column.refuses {
			require.NoError(c, delivered())
		}
	})
	if c.column == flush {
		want = append(want, "delete ")
	}
	write("after")
	err := delivered()
	if err == nil {
		source.disconnect()
		write("resumed")
		return delivered()
	}
	for key, got := range source.changes {
		require.Equal(c, want[:min(len(got), len(want)-1)], got, "the changes of %s before the end", key)
	}
	if cause := c.row.expect[c.column].ends; cause != nil && source.failure != "" {
		assert.Regexp(c, cause, source.failure, "a browser shows only the failure event")
	}
	return err
}

// eventSource follows section 9.2 of the HTML Living Standard to the letter. Each stream begins with an empty id, and each
// event makes that the source's last one. The source reconnects unless it gets a status other than 200.
type eventSource struct {
	c         *cell
	addresses []string // it takes the next one when a node can't be reached, as a load balancer does
	path      string
	retry     time.Duration
	failure   string // the last failure event that does not ask for a retry

	mu      sync.Mutex
	lastID  string
	changes map[string][]string // by key
	cancel  func()              // of the current request
}

func (s *eventSource) locked(f func() bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return f()
}

// run returns the response that makes the source give up.
func (s *eventSource) run() error {
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return s.c.programs.Dial(ctx, nil, address)
	}}}
	for {
		if err := errors.Join(s.connect(web), s.c.ctx.Err()); err != nil {
			return err
		}
		if err := retry.Sleep(s.c.ctx, s.retry); err != nil {
			return err
		}
	}
}

// connect reads one stream. It returns nil if the source reconnects.
func (s *eventSource) connect(web *http.Client) error {
	ctx, cancel := context.WithCancel(s.c.ctx)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.addresses[0]+s.path, nil)
	if err != nil {
		return err
	}
	r.Header.Set("Accept", "text/event-stream")
	if s.c.token != "" {
		r.Header.Set("Authorization", "Bearer "+s.c.token)
	}
	s.mu.Lock()
	s.cancel = cancel
	if s.lastID != "" {
		r.Header.Set("Last-Event-ID", s.lastID)
	}
	s.mu.Unlock()
	resp, err := web.Do(r)
	if err != nil {
		s.addresses = append(s.addresses[1:], s.addresses[0])
		return nil
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		body, err := io.ReadAll(resp.Body)
		return errors.Join(fmt.Errorf("%d %s", resp.StatusCode, strings.TrimSpace(string(body))), err)
	}
	// Like TCP's keepalive, this ends a stream whose node has crashed. A node sends a heartbeat every 15 s.
	silence := time.AfterFunc(20*time.Second, cancel)
	defer silence.Stop()
	fields := map[string]string{}
	for in := bufio.NewReader(resp.Body); ; silence.Reset(20 * time.Second) {
		line, err := in.ReadString('\n')
		if err != nil {
			return nil
		}
		name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		if line != "\n" {
			fields[name] = value
			continue
		}
		s.dispatch(fields)
		fields = map[string]string{"id": fields["id"]}
	}
}

func (s *eventSource) dispatch(fields map[string]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastID = fields["id"]
	if ms, err := strconv.Atoi(fields["retry"]); err == nil {
		s.retry = time.Duration(ms) * time.Millisecond
	}
	var data struct {
		Key, Value string
		Status     int
	}
	if fields["data"] != "" {
		assert.NoError(s.c, json.Unmarshal([]byte(fields["data"]), &data))
	}
	switch name := fields["event"]; {
	case name == "put" || name == "delete":
		s.changes[data.Key] = append(s.changes[data.Key], name+" "+data.Value)
	case name == "failure" && !slices.Contains([]int{429, 503, 504}, data.Status):
		s.failure = fields["data"]
	}
}

// disconnect breaks the current stream, as a proxy may at any time.
func (s *eventSource) disconnect() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cancel()
}
