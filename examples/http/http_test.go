//go:build integration

package http_test

import (
	"bufio"
	"context"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/httprecord"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/locustest"
)

func TestPython(t *testing.T) {
	require.Equal(t, `order 1: 2 tea
order 2: 3 coffee
order 3: 1 mug
counted 3 new orders
order 4: not enough coffee
order 5: 5 tea
order 6: 2 mug
counted 2 new orders
sold: 7 tea, 3 coffee, 3 mug
revenue of drinks: 49
revenue of dishes: 27
`, run(t, "python3", "shop.py"))
}

// run runs a program against a new node, and returns its output. A proxy checks all requests and answers against the OpenAPI
// description, and breaks every watch in the middle of its second change.
func run(t *testing.T, interpreter, program string) string {
	interpreter = testflag.Program(t, interpreter)
	c := locustest.New(t)
	var broken atomic.Int64
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: c.Nodes[0].HTTPAddr()})
	proxy.Transport, proxy.ErrorLog = httprecord.Transport(t, http.DefaultTransport), log.New(io.Discard, "", 0)
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.Header.Get("Content-Type") == "text/event-stream" {
			r.Body = &breaking{Closer: r.Body, in: bufio.NewReader(r.Body), broken: &broken}
		}
		return nil
	}
	s := httptest.NewServer(proxy)
	defer s.Close()

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var out, diagnostics strings.Builder
	command := exec.CommandContext(ctx, interpreter, program, s.URL)
	command.Stdout, command.Stderr = &out, &diagnostics
	require.NoError(t, command.Run(), "%s%s", &out, &diagnostics)
	require.Positive(t, broken.Load())
	left, err := c.DB.Keyspaces(t.Context())
	require.NoError(t, err)
	require.Len(t, left, 1, "the program drops its keyspaces")
	return out.String()
}

// breaking is a stream of events that fails between the id and the data of its second change.
type breaking struct {
	io.Closer
	in      *bufio.Reader
	broken  *atomic.Int64
	line    string // the part that is left to read
	changes int
}

func (b *breaking) Read(p []byte) (n int, err error) {
	if b.line == "" {
		if b.line, err = b.in.ReadString('\n'); err != nil {
			return 0, err
		}
		if b.line == "event: put\n" || b.line == "event: delete\n" {
			b.changes++
		}
		if b.changes == 2 && strings.HasPrefix(b.line, "data: ") {
			b.broken.Add(1)
			return 0, io.ErrUnexpectedEOF
		}
	}
	n = copy(p, b.line)
	b.line = b.line[n:]
	return n, nil
}
