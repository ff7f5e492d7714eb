// Package httpclient sends the requests of the TypeScript and Python clients to the HTTP API, for "locus check". Unlike
// them, it changes the node with every request, and can repeat a write and cut a WebSocket on purpose.
//
// Start with Client.Write, and with Callback.
package httpclient

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/internal/base/retry"
)

const (
	// The timeout of an attempt and the pause after it double whenever all nodes have been tried, up to four times.
	firstTimeout = time.Second
	pause        = 20 * time.Millisecond
	maxResponse  = 1 << 20
)

// Client sends requests to the nodes of a cluster. It is safe for concurrent use.
type Client struct {
	urls  []string
	http  *http.Client
	token func(context.Context) (string, error) // may be nil
	turn  atomic.Uint32                         // chooses the first node of a request
	date  atomic.Int64                          // the Date header of the latest response, in Unix milliseconds

	sockets       []atomic.Pointer[socket] // for each URL; nil without UseSockets
	answered, cut atomic.Int64             // as in SocketCounts
}

// Close closes the sockets and the idle connections.
func (c *Client) Close() {
	for i := range c.sockets {
		if s := c.sockets[i].Load(); s != nil {
			s.end(nil)
		}
	}
	c.http.CloseIdleConnections()
}

// request is a POST request. key is its idempotency key, which is empty for a read.
type request struct {
	path, key string
	body      []byte
}

// Read posts the JSON encoding of in until a node answers, and decodes the response into out.
func (c *Client) Read(ctx context.Context, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	answers := c.persist(ctx, c.nextNode(), request{path: path, body: body})
	return answers[len(answers)-1].decode(out)
}

func (c *Client) nextNode() int { return int(c.turn.Add(1)) % len(c.urls) }

// persist sends a request to one node after another, until it succeeds, fails permanently, or ctx ends. It returns the
// answers of all attempts.
func (c *Client) persist(ctx context.Context, node int, r request) (answers []answer) {
	for i := 0; ; i++ {
		round := min(i/len(c.urls), 4)
		a := c.send(ctx, node+i, r, firstTimeout<<round)
		answers = append(answers, a)
		if !a.temporary() || retry.Sleep(ctx, pause<<round) != nil {
			return answers
		}
	}
}

// send makes one attempt.
func (c *Client) send(ctx context.Context, node int, r request, timeout time.Duration) answer {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	node %= len(c.urls)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.urls[node]+r.path, bytes.NewReader(r.body))
	if err != nil {
		return answer{err: err}
	}
	req.Header.Set("Content-Type", "application/json")
	if r.key != "" {
		req.Header.Set("Idempotency-Key", r.key)
	}
	if c.token != nil {
		token, err := c.token(ctx)
		if err != nil {
			return answer{err: fmt.Errorf("getting the token: %w", err)}
		}
		req.Header.Set("Authorization", "Bearer "+token)
	}

	if s := c.chooseSocket(ctx, node, req.Header); s != nil {
		return c.sendOn(ctx, s, r, req.Header)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return answer{err: err}
	}
	defer resp.Body.Close()
	if date, err := http.ParseTime(resp.Header.Get("Date")); err == nil {
		c.date.Store(date.UnixMilli())
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponse))
	if err != nil {
		return answer{err: err}
	}
	return answerOf(resp.StatusCode, body)
}
