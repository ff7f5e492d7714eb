//go:build integration

package sink

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
)

const patience = 2 * time.Minute

// story is a keyspace of two ranges, a receiver, and a sink of the keyspace's name.
type story struct {
	*testing.T
	db   *client.DB
	ks   *client.Keyspace
	name string
	http *httptest.Server

	mu sync.Mutex
	// answer answers a request with so many lines, which are taken if it returns true. nil: all are taken.
	answer   func(w http.ResponseWriter, r *http.Request, lines int) bool
	received []string            // key=value of all lines that were taken
	last     map[string]string   // timestamp of each key
	applied  map[string][]string // the values that were newer than the last of their key
	notes    []string
}

type line struct{ Kind, Key, Value, Previous, Timestamp string }

func (s *story) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var lines []line
	for scanner := bufio.NewScanner(r.Body); scanner.Scan(); {
		var l line
		assert.NoError(s, json.Unmarshal(scanner.Bytes(), &l))
		lines = append(lines, l)
	}
	assert.Equal(s, "POST /hook", r.Method+" "+r.URL.Path)
	if slices.ContainsFunc(lines, func(l line) bool { return l.Value == "invalid" }) {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	s.mu.Lock()
	answer := s.answer
	s.mu.Unlock()
	if answer != nil && !answer(w, r, len(lines)) {
		return
	}
	s.take(lines)
}

func (s *story) take(lines []line) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range lines {
		s.received = append(s.received, strings.TrimSuffix(l.Key+"="+l.Value+"<"+l.Previous, "<"))
		if l.Timestamp > s.last[l.Key] {
			s.last[l.Key], s.applied[l.Key] = l.Timestamp, append(s.applied[l.Key], l.Value)
		}
	}
}

func (s *story) answers(f func(w http.ResponseWriter, r *http.Request, lines int) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.answer = f
}

// start runs a process of the sink. stop ends it if it runs, and wait returns its error.
func (s *story) start(o Options) (stop func(), wait func() error) {
	// With this timeout, all failures of receiverFails fall within troubleEvery.
	to, err := NewWebhook(WebhookOptions{URL: s.http.URL + "/hook?secret", Timeout: time.Second})
	require.NoError(s, err)
	o.Name = s.name
	o.Note = func(text string) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.notes = append(s.notes, text)
	}
	ctx, cancel := context.WithTimeout(simnet.Context(s.T), 5*patience)
	done := make(chan error, 1)
	go func() { done <- Run(ctx, s.ks, s.ks.All(), to, o) }()
	wait = sync.OnceValue(func() error { defer to.Close(); return <-done })
	s.Cleanup(func() { cancel(); _ = wait() })
	return func() { cancel(); require.NoError(s, wait()) }, wait
}

func (s *story) until(check func(t *assert.CollectT)) {
	s.Helper()
	require.EventuallyWithT(s, func(t *assert.CollectT) {
		s.mu.Lock()
		defer s.mu.Unlock()
		check(t)
	}, patience, 10*time.Millisecond)
}

// says waits for a note, and forgets it and those before it.
func (s *story) says(text string) {
	s.Helper()
	s.until(func(t *assert.CollectT) {
		i := slices.IndexFunc(s.notes, func(note string) bool { return strings.Contains(note, text) })
		require.GreaterOrEqual(t, i, 0, "%q is not in %q", text, s.notes)
		s.notes = s.notes[i+1:]
	})
}

func (s *story) gets(want ...string) {
	s.Helper()
	s.until(func(t *assert.CollectT) { assert.Equal(t, want, s.received) })
}

// waitsFor waits until the job says that it waits for something; "" stands for nothing.
func (s *story) waitsFor(text string) (status client.JobStatus) {
	s.Helper()
	require.EventuallyWithT(s, func(t *assert.CollectT) {
		var err error
		status, err = s.db.Job(s.name).Status(s.Context())
		require.NoError(t, err)
		assert.Contains(t, strings.Join(status.WaitsFor, "; "), text)
		assert.Equal(t, text == "", len(status.WaitsFor) == 0)
	}, patience, 20*time.Millisecond)
	require.NotContains(s, fmt.Sprint(status, s.noted()), "secret")
	return status
}

func (s *story) noted() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.notes)
}

func (s *story) put(key, value string) {
	s.Helper()
	_, err := s.ks.Put(s.Context(), []byte(key), []byte(value))
	require.NoError(s, err)
}

func TestSinks(t *testing.T) {
	for name, f := range map[string]func(*story){
		"failures": receiverFails, "retry-after": receiverAsksForTime, "too-large": receiverTakesLittle, "hand-over": processesHandOver,
		"pause": jobIsPaused, "drop": keyspaceIsDropped, "fence": replacedProcessSavesNothing,
		"skip": receiverRefusesOneChange, "gone": receiverIsGone, "expiries": expiriesAreSent,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				db := locustest.New(t).DB
				require.NoError(t, db.CreateKeyspace(t.Context(), name, client.KeyspaceOptions{SplitAt: [][]byte{[]byte("m")}}))
				s := &story{T: t, db: db, ks: db.Keyspace(name), name: name, last: map[string]string{}, applied: map[string][]string{}}
				s.listen("127.0.0.1:0")
				t.Cleanup(func() { s.http.Close() })
				f(s)
			})
		})
	}
}

// TestUnavailableRangeIsReported: a watch waits silently for a range, while the sink's reports succeed. Without a check of its
// own, the sink would say that it has no lag.
func TestUnavailableRangeIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		require.NoError(t, c.DB.CreateKeyspace(t.Context(), "solo", client.KeyspaceOptions{Replicas: 1}))
		s := &story{T: t, db: c.DB, ks: c.DB.Keyspace("solo"), name: "solo", last: map[string]string{}, applied: map[string][]string{}}
		s.listen("127.0.0.1:0")
		t.Cleanup(s.http.Close)
		s.start(Options{})
		s.says("is sending")
		var home client.StoreID
		s.until(func(t *assert.CollectT) {
			ranges, err := s.ks.Ranges(s.Context())
			require.NoError(t, err)
			require.Len(t, ranges[0].Replicas, 1)
			home = ranges[0].Replicas[0].Store
		})
		require.NoError(t, c.WaitHealthy(t.Context()))
		node := c.Nodes[slices.IndexFunc(c.Nodes, func(n *locustest.Node) bool { return client.StoreID(n.StoreID()) == home })]

		node.Crash()
		s.says("is waiting for the changes")
		require.Greater(t, s.waitsFor("a range of the span").Lag, markEvery)
		require.NoError(t, node.Restart(t.Context()))
		s.put("k", "v")
		s.gets("k=v")
		s.says("continues")
		s.waitsFor("")
	})
}

// listen starts the receiver.
func (s *story) listen(address string) {
	listener, err := simnet.Machine(s.T).Listen(address)
	require.NoError(s, err)
	s.http = &httptest.Server{Listener: listener, Config: &http.Server{Handler: s}}
	s.http.Start()
}

// A receiver fails in every way, and gets each change once if it ignores what is not newer.
func receiverFails(s *story) {
	stop, _ := s.start(Options{Batch: 3})
	s.says("is sending")
	want := map[string][]string{}
	write := func() {
		for range 5 {
			for _, key := range []string{"a", "z"} {
				want[key] = append(want[key], fmt.Sprint(len(want[key])))
				s.put(key, want[key][len(want[key])-1])
			}
		}
	}
	recovers := func() {
		s.answers(func(_ http.ResponseWriter, _ *http.Request, lines int) bool { return assert.LessOrEqual(s, lines, 3) })
		s.until(func(t *assert.CollectT) { assert.Equal(t, want, s.applied) })
	}
	for why, answer := range map[string]func(http.ResponseWriter, *http.Request, int) bool{
		"500 Internal Server Error": func(w http.ResponseWriter, r *http.Request, _ int) bool {
			http.Error(w, r.URL.String(), http.StatusInternalServerError)
			return true // it has failed after its work, so the batch comes twice
		},
		"redirects are not followed": func(w http.ResponseWriter, r *http.Request, _ int) bool {
			http.Redirect(w, r, "/elsewhere?secret", http.StatusTemporaryRedirect)
			return false
		},
		"timeout: no response within 1s": func(_ http.ResponseWriter, r *http.Request, _ int) bool {
			<-r.Context().Done()
			return false
		},
	} {
		s.answers(answer)
		write()
		s.waitsFor(why)
		recovers()
	}

	s.http.Close()
	write()
	s.waitsFor("connection refused")
	require.Len(s, s.noted(), 2, "one note for all failures, and one for the first recovery")
	stop() // the position must not be behind the batch that was refused
	s.waitsFor("no process runs this sink")
	s.listen(s.http.Listener.Addr().String())
	s.start(Options{Batch: 3})
	recovers()
	s.waitsFor("")
}

func receiverAsksForTime(s *story) {
	attempts := make(chan time.Time, 100)
	s.answers(func(w http.ResponseWriter, _ *http.Request, _ int) bool {
		attempts <- time.Now()
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusTooManyRequests)
		return false
	})
	s.put("a", "1")
	s.start(Options{Existing: true})
	s.says("429 Too Many Requests, with Retry-After 1s")
	first := <-attempts
	require.GreaterOrEqual(s, (<-attempts).Sub(first), time.Second)
}

func receiverTakesLittle(s *story) {
	s.answers(func(w http.ResponseWriter, _ *http.Request, lines int) bool {
		if lines > 2 {
			w.WriteHeader(http.StatusRequestEntityTooLarge)
		}
		return lines <= 2
	})
	for _, key := range []string{"a", "b", "c", "d", "e", "f", "g"} {
		s.put(key, fmt.Sprintf(`{"k":%q}`, key))
	}
	s.start(Options{Existing: true, Where: `k != "b"`})
	s.gets(`a={"k":"a"}`, `c={"k":"c"}`, `d={"k":"d"}`, `e={"k":"e"}`, `f={"k":"f"}`, `g={"k":"g"}`)
}

// A process that ends in order lets the next take over long before its lease is over, and nothing is sent twice.
func processesHandOver(s *story) {
	s.put("a", "0")
	o := Options{Existing: true, Previous: true}
	o.Takeover = 10 * time.Minute
	stop, _ := s.start(o)
	s.gets("a=0")
	s.start(o)
	s.says("is on standby")
	stalled := make(chan struct{})
	s.answers(func(_ http.ResponseWriter, r *http.Request, _ int) bool {
		s.answers(nil)
		close(stalled)
		<-r.Context().Done()
		return false
	})
	s.put("a", "1")
	<-stalled
	stop()
	s.gets("a=0", "a=1<0")
}

func expiriesAreSent(s *story) {
	s.start(Options{Previous: true})
	s.says("is sending")
	_, err := s.ks.Put(s.Context(), []byte("a"), []byte("1"), client.TTL(100*time.Millisecond))
	require.NoError(s, err)
	s.gets("a=1", "a=<1")
}

func jobIsPaused(s *story) {
	_, wait := s.start(Options{})
	s.says("is sending")
	job := s.db.Job(s.name)
	require.NoError(s, job.Pause(s.Context()))
	s.says("is paused")
	s.answers(func(http.ResponseWriter, *http.Request, int) bool {
		status, err := job.Status(s.Context())
		return assert.NoError(s, err) && assert.True(s, status.Lag >= 300*time.Millisecond, "sent during the pause")
	})
	s.put("a", "1")
	require.Eventually(s, func() bool {
		status, err := job.Status(s.Context())
		return err == nil && status.Lag >= 300*time.Millisecond
	}, patience, 20*time.Millisecond)
	require.NoError(s, job.Resume(s.Context()))
	s.gets("a=1")
	require.NoError(s, job.Cancel(s.Context()))
	require.NoError(s, wait())
	s.says("has been canceled")
}

func keyspaceIsDropped(s *story) {
	_, owner := s.start(Options{})
	s.says("is sending")
	_, other := s.start(Options{})
	s.says("is on standby")
	require.NoError(s, s.db.DropKeyspace(s.Context(), s.name))
	require.ErrorAs(s, owner(), new(*client.KeyspaceNotFoundError))
	require.ErrorAs(s, other(), new(*client.KeyspaceNotFoundError))
	ctx, cancel := context.WithTimeout(s.Context(), patience)
	defer cancel()
	require.ErrorAs(s, s.db.Job(s.name).Wait(ctx), new(*client.KeyspaceNotFoundError))
}

func replacedProcessSavesNothing(s *story) {
	ctx := s.Context()
	position := func() client.Position {
		s.put("a", "1")
		w, err := s.ks.Watch(ctx, s.ks.All())
		require.NoError(s, err)
		defer w.Close()
		return w.Position()
	}
	older, newer := position(), position()
	require.NotEqual(s, older, newer)
	claim := func() (process *client.Sink, at client.Position) {
		process, err := s.ks.OpenSink(ctx, s.name, s.ks.All(), client.SinkOptions{Lease: 200 * time.Millisecond})
		require.NoError(s, err)
		require.Eventually(s, func() bool {
			var status client.SinkStatus
			at, status, err = process.Claim(ctx)
			return err == nil && status.Owner
		}, patience, 20*time.Millisecond)
		return process, at
	}
	reports := func(process *client.Sink, p client.Position) bool {
		status, err := process.Report(ctx, client.SinkReport{Position: p})
		require.NoError(s, err)
		return status.Owner
	}
	first, _ := claim()
	for range 3 { // so that its sequence numbers are higher than those of the next
		require.True(s, reports(first, nil))
	}
	second, _ := claim()
	require.True(s, reports(second, newer))
	require.False(s, reports(first, older))
	_, at := claim()
	require.Equal(s, newer, at)
}

// The sink finds the refused change in its batch, and leaves out only that one when a user names it.
func receiverRefusesOneChange(s *story) {
	stop, _ := s.start(Options{})
	s.says("is sending")
	stop()
	s.put("a", "1")
	s.put("bad", "invalid")
	s.put("bad", "mended")
	s.put("c", "1")
	stop, _ = s.start(Options{Existing: true})
	s.says("--existing applies only to the first start")
	status := s.waitsFor(`400 Bad Request, for the put of key "bad"`)
	s.gets("a=1")

	job := s.db.Job(s.name)
	require.ErrorContains(s, job.Resume(s.Context(), client.FromExisting()), "--skip")
	require.NoError(s, job.Pause(s.Context()))
	require.ErrorContains(s, job.Resume(s.Context(), client.FromNow()), "--skip")
	require.NoError(s, job.Resume(s.Context()))
	stop()

	require.Error(s, Options{Name: s.name, Skip: []string{"bad"}}.Validate())
	s.start(Options{Skip: regexp.MustCompile(`--skip (.*)\)`).FindStringSubmatch(status.WaitsFor[0])[1:]})
	s.says(`has skipped the put of key "bad"`)
	s.until(func(t *assert.CollectT) {
		assert.Equal(t, map[string][]string{"a": {"1"}, "bad": {"mended"}, "c": {"1"}}, s.applied)
	})
}

func receiverIsGone(s *story) {
	s.answers(func(w http.ResponseWriter, _ *http.Request, _ int) bool {
		s.answers(nil)
		w.WriteHeader(http.StatusGone)
		return false
	})
	s.put("a", "1")
	s.start(Options{Existing: true})
	s.says("is paused until")
	job := s.db.Job(s.name)
	require.ErrorContains(s, job.Wait(s.Context()), "410 Gone")
	s.gets()
	require.NoError(s, job.Resume(s.Context()))
	s.gets("a=1")
}
