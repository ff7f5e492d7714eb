//go:build integration

package httpapi

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server/doors/doorstest"
	httpdoor "github.com/locuskv/locus/server/doors/http"
)

const asEventSource = "Accept: text/event-stream"

// event is a server-sent event. A comment has the name "comment".
type event struct {
	name, id, retry string
	record
	KeyTuple       string `json:"key_tuple"`
	Previous, Code string
	Status         int
}

// stream is a watch. Reading fails the test after a minute, so that no test waits for ever.
type stream struct {
	t *testing.T
	io.Closer
	in *bufio.Reader
	id string // of the last event that had one
}

func (node *testNode) watch(t *testing.T, address, what string, headers ...string) *stream {
	t.Helper()
	resp := node.begin(t, address, "GET /v1/watch/"+what, "", headers...)
	limit := time.AfterFunc(time.Minute, func() { _ = resp.Body.Close() })
	t.Cleanup(func() {
		limit.Stop()
		_ = resp.Body.Close()
	})
	require.Equal(t, http.StatusOK, resp.StatusCode)
	return &stream{t, resp.Body, bufio.NewReader(resp.Body), ""}
}

func (s *stream) next() (e event) {
	s.t.Helper()
	for {
		line, err := s.in.ReadString('\n')
		require.NoError(s.t, err)
		switch name, text, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": "); {
		case line == "\n":
			require.NotEmpty(s.t, e.name, "httpx-sse takes a blank line without fields for an event")
			if e.name != "failure" {
				s.id = cmp.Or(e.id, s.id)
			}
			return e
		case name == "":
			return event{name: "comment"}
		case name == "data":
			require.NoError(s.t, json.Unmarshal([]byte(text), &e))
		default:
			*map[string]*string{"event": &e.name, "id": &e.id, "retry": &e.retry}[name] = text
		}
	}
}

// change returns the next put, delete or failure.
func (s *stream) change() event {
	s.t.Helper()
	for {
		if e := s.next(); e.name != "start" && e.name != "resolved" && e.name != "comment" {
			return e
		}
	}
}

// until returns the events up to the first resolved one at or after a timestamp, without comments.
func (s *stream) until(timestamp string) (all []event) {
	s.t.Helper()
	for {
		e := s.next()
		require.NotEqual(s.t, "failure", e.name, e.Code)
		if e.name != "comment" {
			all = append(all, e)
		}
		if e.name == "resolved" && e.Timestamp >= timestamp {
			return all
		}
	}
}

// ends checks that the stream has no more changes, but a failure with the last id, and then its end.
func (s *stream) ends(code string, status int) {
	s.t.Helper()
	e := s.change()
	require.Equal(s.t, event{name: "failure", id: s.id, retry: "1000", Code: code, Status: status}, e)
	_, err := s.in.ReadByte()
	require.ErrorIs(s.t, err, io.EOF)
}

func changesOf(events []event) (changes []string) {
	for _, e := range events {
		if e.Key != "" {
			changes = append(changes, fmt.Sprint(e.name, " ", e.Key, "=", e.Value, " ", e.Timestamp))
		}
	}
	return changes
}

func TestWatchOptions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		address, ks := node.HTTPAddr(), node.keyspace(t, client.KeyspaceOptions{})
		before := put(t, ks, "a", "1")
		all := node.watch(t, address, ks.Name()+"?previous=true&expiries=true")
		one, some := node.watch(t, address, ks.Name()+"?key=b"), node.watch(t, address, ks.Name()+"?where="+url.QueryEscape("n > 1"))

		const hostile = "x\n\nevent: delete\rid: 7"
		at := put(t, ks, "a", hostile)
		e := all.change()
		require.Equal(t, event{name: "put", id: e.id, record: record{Key: "a", Value: hostile, Timestamp: at}, Previous: "1"}, e)
		require.Equal(t, at, node.watch(t, address, ks.Name()+"?from="+before).change().Timestamp)
		at = put(t, ks, "\xff", "\xfe")
		require.Equal(t, record{KeyBase64: []byte{0xff}, ValueBase64: []byte{0xfe}, Timestamp: at}, all.change().record)

		put(t, ks, "bb", `{"n":1}`)
		_, err := ks.Put(t.Context(), []byte("b"), []byte(`{"n":2}`), client.TTL(100*time.Millisecond))
		require.NoError(t, err)
		require.Equal(t, "b b bb b", one.change().Key+" "+some.change().Key+" "+all.change().Key+" "+all.change().Key)
		e = all.change()
		require.Equal(t, "delete b", e.name+" "+e.Key)
		require.NotEmpty(t, e.Expires)

		require.Equal(t, http.StatusGone, node.ask(t, address, "GET /v1/watch/"+ks.Name()+"?from=1000.00000", "", asEventSource).code)
		require.NoError(t, node.db.DropKeyspace(t.Context(), ks.Name()))
		all.ends("keyspace_not_found", http.StatusNotFound)
		require.Equal(t, http.StatusNotFound, node.ask(t, address, "GET /v1/watch/"+ks.Name(), "", asEventSource).code, "an EventSource must give up")
	})
}

// TestWatchResumesFromEveryEvent: whichever event a client saw last, it gets exactly the other changes from any node. That
// includes the middle of the existing records and of one transaction, and ranges that were split since.
func TestWatchResumesFromEveryEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(2))
		node, ks := firstNode(t, c), c.Keyspace(t, "c")
		var want []string
		write := func(value string) string {
			const keys = "abcde"
			at, err := c.DB.Transact(t.Context(), func(tx *client.Tx) error {
				for _, key := range keys {
					tx.Put(ks.Key([]byte{byte(key)}), []byte(value))
				}
				return nil
			})
			require.NoError(t, err)
			for _, key := range keys {
				want = append(want, fmt.Sprintf("put %c=%s %s", key, value, at))
			}
			return at.String()
		}
		write("existing")
		what := ks.Name() + "?existing=true&resolved=100ms"
		first := node.watch(t, c.Nodes[0].HTTPAddr(), what)
		write("before")
		_, err := ks.Split(t.Context(), []byte("d"))
		require.NoError(t, err)
		seen := first.until(write("between"))
		require.ElementsMatch(t, want, changesOf(seen))
		require.Equal(t, "start", seen[0].name)
		require.NoError(t, first.Close())
		_, err = ks.Split(t.Context(), []byte("b"))
		require.NoError(t, err)
		last := write("after")

		for i, e := range seen {
			// The header wins over the parameter, because a browser reconnects to its first URL.
			query, header := what+"&last_event_id="+seen[0].id, "Last-Event-ID: "+e.id
			if i%3 == 0 {
				query, header = what+"&last_event_id="+e.id, asEventSource
			}
			resumed := node.watch(t, c.Nodes[(i+1)%2].HTTPAddr(), query, header)
			require.ElementsMatch(t, want, append(changesOf(seen[:i+1]), changesOf(resumed.until(last))...), "after event %d", i)
			require.NoError(t, resumed.Close())
		}
		a := node.ask(t, c.Nodes[0].HTTPAddr(), "GET /v1/watch/"+ks.Name()+"?prefix=a", "", "Last-Event-ID: "+seen[1].id)
		require.Contains(t, a.body, "different keys")

		stopped := node.watch(t, c.Nodes[1].HTTPAddr(), ks.Name())
		require.NoError(t, c.Nodes[1].Stop(t.Context()))
		stopped.ends("stopping", http.StatusServiceUnavailable)
	})
}

// TestWatchResumesBeforeFirstChange: a client that loses its stream before any change misses nothing.
func TestWatchResumesBeforeFirstChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		ks := node.keyspace(t, client.KeyspaceOptions{})
		put(t, ks, "a", "earlier")
		first := node.watch(t, node.HTTPAddr(), ks.Name())
		id := first.next().id
		require.NoError(t, first.Close())
		put(t, ks, "a", "meanwhile")
		require.Equal(t, "meanwhile", node.watch(t, node.HTTPAddr(), ks.Name(), "Last-Event-ID: "+id).change().Value)
	})
}

func TestWatchLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		d, address := node.serve(t, httpdoor.Options{MaxStreams: 1}, time.Minute)
		const what = "default?key=idle"
		first := node.watch(t, address, what)
		for range 2 {
			for first.next().name != "comment" {
			}
		}
		require.Equal(t, http.StatusServiceUnavailable, node.ask(t, address, "GET /v1/watch/"+what, "").code)
		node.watch(t, address, what, asEventSource).ends("overloaded", http.StatusServiceUnavailable)
		require.Equal(t, http.StatusNotFound, node.ask(t, address, "GET /v1/kv/"+what, "").code, "other requests go on")

		require.NoError(t, first.Close())
		second := node.watch(t, address, what, asEventSource)
		for second.next().name != "start" { // until the node has noticed that the first client has gone
			require.NoError(t, second.Close())
			second = node.watch(t, address, what, asEventSource)
		}
		d.Close(t.Context())
		second.ends("stopping", http.StatusServiceUnavailable)
		node.watch(t, address, what, asEventSource).ends("stopping", http.StatusServiceUnavailable)

		silent := simnet.Listen(t)
		_, address = node.serve(t, httpdoor.Options{Client: doorstest.Connect(t, client.Options{Addrs: []string{silent.Addr().String()}})}, time.Minute)
		node.watch(t, address, what, asEventSource).ends("timeout", http.StatusGatewayTimeout)
	})
}

// TestWatchOfStalledReader: a client that reads nothing does not keep the door from closing.
func TestWatchOfStalledReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		ks := node.keyspace(t, client.KeyspaceOptions{})
		fill(t, ks, 24, 512<<10) // more than the buffers between the node and the reader hold
		d, address := node.serve(t, httpdoor.Options{}, time.Hour)
		stalled, reader := node.watch(t, address, ks.Name()+"?existing=true"), node.watch(t, address, ks.Name()+"?existing=true")
		require.Len(t, changesOf(reader.until("")), 24)

		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		d.Close(ctx)
		require.NoError(t, ctx.Err())
		n, _ := io.Copy(io.Discard, stalled.in)
		require.Less(t, n, int64(24*512<<10))
	})
}

// TestWatchOfManyRanges: ids do not grow with the number of ranges, and still resume exactly. With a timestamp and a key
// for each range, they were too long for the headers of proxies.
func TestWatchOfManyRanges(t *testing.T) {
	for _, c := range []struct{ ranges, keyBytes, idBytes int }{{128, 30, 1100}, {24, 4000, 40 << 10}} {
		synctest.Test(t, func(t *testing.T) {
			node := start(t)
			var bounds, want []string
			for i := range c.ranges {
				bounds = append(bounds, fmt.Sprintf("%0*d", c.keyBytes, i))
			}
			ks := node.keyspace(t, splitAt(bounds...))
			write := func(i int) string {
				key := bounds[i*37%c.ranges]
				at := put(t, ks, key, "v")
				want = append(want, fmt.Sprintf("put %s=v %s", key, at))
				return at
			}
			for i := range c.ranges {
				write(i)
			}
			what := ks.Name() + "?existing=true"
			s := node.watch(t, node.HTTPAddr(), what)
			var seen []event
			var last string
			for i := range c.ranges {
				last = write(i)
				for len(seen) < len(want) { // no change waits for a later one, or for a heartbeat
					e := s.next()
					require.NotContains(t, []string{"comment", "failure"}, e.name)
					require.Less(t, len(e.id), c.idBytes)
					if e.name == "put" {
						seen = append(seen, e)
					}
				}
			}
			require.ElementsMatch(t, want, changesOf(seen))
			require.NoError(t, s.Close())
			for i := 0; i < len(seen); i += c.ranges/3 + 1 {
				resumed := node.watch(t, node.HTTPAddr(), what+"&resolved=1s", "Last-Event-ID: "+seen[i].id)
				require.ElementsMatch(t, changesOf(seen[i+1:]), changesOf(resumed.until(last)), "after event %d", i)
				require.NoError(t, resumed.Close())
			}
		})
	}
}

// A watch that took the table's current types would miss the deletion of a record that it has sent.
func TestWatchKeepsItsTypes(t *testing.T) {
	for name, prefix := range map[string]string{"events": "", "box:events": "&partition=a"} {
		synctest.Test(t, func(t *testing.T) {
			const before, beforeAsText = "2026-01-02T01:00:00+02:00", "2026-01-01T23:00:00-05:00"
			node, table := start(t), " /v1/tables/"+name
			what := name + "?existing=true&previous=true&where=" + url.QueryEscape("at < '2026-01-02'") + prefix
			node.expect(t, 200, "PUT"+table, `{"key":["p:string","id:integer"]}`)
			for id, at := range []string{beforeAsText, before} {
				node.expect(t, 204, "PUT"+table+"/records", fmt.Sprintf(`{"p":"a","id":%d,"at":%q}`, id, at))
			}
			warning := func(id string) string {
				resp := node.begin(t, node.HTTPAddr(), "GET /v1/watch/"+what, "", "Last-Event-ID: "+id)
				require.NoError(t, resp.Body.Close())
				require.Equal(t, http.StatusOK, resp.StatusCode)
				return resp.Header.Get("Locus-Warning")
			}
			for id, step := range []struct{ selected, method, body string }{{beforeAsText, "PUT", `{"fields":["at:time"]}`}, {before, "DELETE", ""}} {
				running := node.watch(t, node.HTTPAddr(), what)
				first := running.change()
				require.Contains(t, first.Value, step.selected)
				require.Empty(t, warning(first.id))

				node.expect(t, 200, step.method+table+"/indexes/at", step.body)
				node.expect(t, 200, fmt.Sprint("PATCH", table, "/record?key=a&key=", id), `{"n":1}`)
				require.Contains(t, running.change().Value, `"n":1`) // this ends the request that is older than the index
				resumed := node.watch(t, node.HTTPAddr(), what, "Last-Event-ID: "+running.id)
				node.expect(t, 200, fmt.Sprint("DELETE", table, "/record?key=a&key=", id), "")
				for _, s := range []*stream{running, resumed} {
					e := s.change()
					require.Equal(t, "delete", e.name)
					require.Contains(t, e.Previous, step.selected)
					require.Contains(t, warning(e.id), "at:time")
				}
			}
		})
	}
}
