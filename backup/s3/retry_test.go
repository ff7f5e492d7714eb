package s3

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// pipes is a listener in memory, with which HTTP works under the fake clock of synctest.
type pipes chan net.Conn

func (p pipes) Addr() net.Addr { return new(net.TCPAddr) }
func (p pipes) Close() error   { close(p); return nil }
func (p pipes) Accept() (net.Conn, error) {
	if c, ok := <-p; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

// withFakeClock runs a test with a bucket that h serves.
func withFakeClock(t *testing.T, h http.HandlerFunc, test func(*testing.T, *Bucket)) {
	configure(t, "", "AWS_ENDPOINT_URL=http://127.0.0.1", "AWS_REGION=r", "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=password")
	synctest.Test(t, func(t *testing.T) {
		b, err := Open("s3://backups")
		require.NoError(t, err)
		listener, server := make(pipes), &http.Server{Handler: h}
		go func() { _ = server.Serve(listener) }()
		defer server.Close()
		b.transport.next.(*http.Transport).DialContext = func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			listener <- far
			return near, nil
		}
		test(t, b)
		time.Sleep(time.Hour) // stalled handlers end
	})
}

// succeed answers any request about a bucket.
func succeed(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	w.Header().Set("Last-Modified", "Thu, 24 Dec 2026 00:00:00 GMT")
	switch r.Method {
	case http.MethodHead:
		w.WriteHeader(http.StatusNotFound)
	case http.MethodDelete:
		w.WriteHeader(http.StatusNoContent)
	case http.MethodGet:
		fmt.Fprint(w, "<ListBucketResult></ListBucketResult>")
	}
}

var operations = map[string]func(context.Context, *Bucket) error{
	"Put":    func(ctx context.Context, b *Bucket) error { return b.Put(ctx, "a", make([]byte, 100<<10)) },
	"PutNew": func(ctx context.Context, b *Bucket) error { return b.PutNew(ctx, "a", []byte("x")) },
	"Get":    func(ctx context.Context, b *Bucket) error { _, err := b.Get(ctx, "a", 100); return err },
	"List":   func(ctx context.Context, b *Bucket) error { _, err := b.List(ctx, ""); return err },
	"Remove": func(ctx context.Context, b *Bucket) error { return b.Remove(ctx, []string{"a"}) },
}

// TestOutages: every operation outlasts four minutes of errors or stalls, and gives up on a longer outage.
func TestOutages(t *testing.T) {
	for want, fault := range map[string]http.HandlerFunc{
		"503": func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			w.WriteHeader(http.StatusServiceUnavailable)
		},
		"stalled|timeout": func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				w.Header().Set("Last-Modified", "Thu, 24 Dec 2026 00:00:00 GMT")
				fmt.Fprint(w, "<List")
				w.(http.Flusher).Flush()
			}
			time.Sleep(30 * time.Minute)
		},
	} {
		for name, operation := range operations {
			t.Run(want+"/"+name, func(t *testing.T) {
				var until atomic.Int64
				withFakeClock(t, func(w http.ResponseWriter, r *http.Request) {
					if time.Now().Unix() < until.Load() {
						fault(w, r)
					} else {
						succeed(w, r)
					}
				}, func(t *testing.T, b *Bucket) {
					require.NoError(t, operation(t.Context(), b))
					until.Store(time.Now().Add(4 * time.Minute).Unix())
					require.NoError(t, operation(t.Context(), b))
					until.Store(time.Now().Add(time.Hour).Unix())
					require.Regexp(t, "("+want+").*retried for 5m", operation(t.Context(), b))
				})
			})
		}
	}
}

// TestSlowBody: the limit is on stalls, not on the length of a transfer.
func TestSlowBody(t *testing.T) {
	withFakeClock(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Last-Modified", "Thu, 24 Dec 2026 00:00:00 GMT")
		for i := range 10 {
			fmt.Fprint(w, i)
			w.(http.Flusher).Flush()
			time.Sleep(stallLimit / 2)
		}
	}, func(t *testing.T, b *Bucket) {
		got, err := b.Get(t.Context(), "a", 100)
		require.NoError(t, err)
		require.Equal(t, "0123456789", string(got))
	})
}
