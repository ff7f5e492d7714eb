package httpclient

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func failure(status int, code string) answer {
	return answerOf(status, fmt.Appendf(nil, `{"code":%q,"message":"text"}`, code))
}

func classify(err error) string {
	switch {
	case err == nil:
		return "committed"
	case errors.Is(err, ErrCopiesDiffer):
		return "violation"
	case errors.As(err, new(*client.AmbiguousError)):
		return "indeterminate"
	}
	return "aborted"
}

func TestConclude(t *testing.T) {
	one := answerOf(200, []byte("1"))
	two := answerOf(200, []byte("2"))
	lost := answer{err: io.ErrUnexpectedEOF}
	stale, busy := failure(409, "stale_read"), failure(503, "overloaded")
	for i, c := range []struct {
		want    string
		answers []answer
	}{
		{"committed", []answer{lost, busy, one}},
		{"committed", []answer{one, one}},
		{"committed", []answer{one, lost}},
		{"committed", []answer{one, failure(409, "request_id_expired")}},
		{"aborted", []answer{lost, stale}},
		{"aborted", []answer{stale, lost}},
		{"aborted", []answer{lost, failure(422, "function_failed")}},
		{"aborted", []answer{busy, failure(409, "conflict"), failure(504, "timeout")}},
		{"aborted", []answer{failure(400, "invalid_argument")}},
		{"indeterminate", []answer{lost, busy}},
		{"indeterminate", []answer{lost, failure(409, "conflict")}},
		{"indeterminate", []answer{failure(504, "outcome_unknown"), failure(403, "permission_denied")}},
		{"indeterminate", []answer{failure(500, "internal")}},
		{"indeterminate", []answer{failure(409, "request_id_expired")}},
		{"indeterminate", []answer{failure(409, "result_not_kept")}},
		{"indeterminate", []answer{answerOf(502, []byte("<html>"))}},
		{"indeterminate", []answer{answerOf(200, []byte("<html>"))}},
		{"violation", []answer{one, busy, two}},
		{"violation", []answer{one, stale}},
		{"violation", []answer{stale, one}},
	} {
		require.Equal(t, c.want, classify(conclude(c.answers, new(int))), "case %d", i)
	}
	require.ErrorIs(t, conclude([]answer{lost, failure(403, "permission_denied")}, nil), client.ErrPermission)
	require.NotErrorIs(t, conclude([]answer{busy}, nil), client.ErrPermission)
}

// seen is a request that a fake node has received.
type seen struct {
	node      int
	key, body string
}

// fakeNodes returns a client of two nodes, which answer the nth request with respond(n), and a list of those requests.
func fakeNodes(t *testing.T, respond func(n int) (status int, body string)) (*Client, *[]seen) {
	var mu sync.Mutex
	var all []seen
	var urls []string
	for node := range 2 {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			mu.Lock()
			defer mu.Unlock()
			in, _ := io.ReadAll(r.Body)
			status, out := respond(len(all))
			all = append(all, seen{node, r.Header.Get("Idempotency-Key"), string(in)})
			w.WriteHeader(status)
			_, _ = io.WriteString(w, out)
		}))
		t.Cleanup(s.Close)
		urls = append(urls, s.URL)
	}
	c, err := New(client.Options{}, urls)
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c, &all
}

func TestCopiesGoToAnotherNodeWithTheSameKey(t *testing.T) {
	for how, want := range map[Repetition]string{IfNeeded: "committed", AtOnce: "violation", AfterAnswer: "violation"} {
		c, requests := fakeNodes(t, func(n int) (int, string) {
			if n == 0 && how == IfNeeded {
				return 504, `{"code":"outcome_unknown"}`
			}
			return 200, fmt.Sprint(n)
		})
		copies, err := c.Write(t.Context(), "/", 7, new(int), how)
		require.Equal(t, want, classify(err))
		require.Equal(t, 2, copies)
		first := (*requests)[0]
		require.NotEmpty(t, first.key)
		require.Equal(t, seen{1 - first.node, first.key, "7"}, (*requests)[1])
	}
}

func TestRequestsOfACallback(t *testing.T) {
	nodes, requests := fakeNodes(t, func(n int) (int, string) {
		return 200, []string{`{"results":[1],"digests":["A"]}`, `{"results":[null,2],"digests":["P","B"]}`, `{}`, `{}`}[n]
	})
	c := &Callback{Client: nodes}
	for _, key := range []string{"1", "2"} {
		result, err := c.Evaluate(t.Context(), Op{"op": "get", "key": key})
		require.NoError(t, err)
		require.Equal(t, key, string(result))
		c.Append(Op{"op": "put", "key": key})
	}
	require.NoError(t, c.Validate(t.Context()))
	_, err := c.Commit(t.Context(), IfNeeded)
	require.NoError(t, err)
	const seenOps = `{"op":"get","key":"1","expect":"A"},{"op":"put","key":"1"},{"op":"get","key":"2","expect":"B"}`
	for i, want := range []string{
		`{"dry_run":true,"then":[{"op":"get","key":"1"}]}`,
		`{"dry_run":true,"then":[{"op":"put","key":"1"},{"op":"get","key":"2"}]}`,
		`{"dry_run":true,"then":[` + seenOps + `]}`,
		`{"then":[` + seenOps + `,{"op":"put","key":"2"}]}`,
	} {
		require.JSONEq(t, want, (*requests)[i].body)
		require.Equal(t, i == 3, (*requests)[i].key != "")
	}
}

// The test sends nothing to the addresses.
func TestEndpoints(t *testing.T) {
	require.Equal(t, []string{"http://127.0.0.1:1", "https://b.invalid:3", "https://c.invalid:4"}, URLs([]client.NodeInfo{
		{Address: "localhost:9", HTTPAddress: "127.0.0.1:1"},
		{Address: "a.invalid:9", HTTPAddress: "127.0.0.1:2"},
		{Address: "b.invalid:9", HTTPAddress: "b.invalid:3"},
		{Address: "c.invalid:9", HTTPAddress: "[::]:4"},
		{Address: "d.invalid:9", HTTPAddress: "d.invalid:5", State: "left"},
		{Address: "e.invalid:9"},
	}))
	o := client.Options{Token: func(context.Context) (string, error) { return "secret", nil }}
	_, err := New(o, []string{"http://[::1]:1", "http://localhost", "https://a.invalid"})
	require.NoError(t, err)
	_, err = New(o, []string{"http://a.invalid"})
	require.ErrorContains(t, err, "clear text")
	_, err = New(o, []string{"a.invalid:1"})
	require.ErrorContains(t, err, "not a URL")
}
