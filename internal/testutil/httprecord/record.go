// Package httprecord records the HTTP exchanges of tests, so that the module server/doors/http/openapitest can check them
// against the OpenAPI description. The validator and its dependencies thereby stay out of this module.
package httprecord

import (
	"bytes"
	"encoding/gob"
	"errors"
	"io"
	"net/http"
	"os"
	"sync"
	"testing"
)

// Variable is the environment variable that names the directory of the records. Without it, nothing is recorded.
const Variable = "LOCUS_HTTP_RECORDS"

// Record is the content of one file in that directory, encoded with package gob.
type Record struct {
	Test      string
	Exchanges []*Exchange
}

// Exchange is a request, and as much of its response as the test has read.
type Exchange struct {
	Method, URL                   string
	Status                        int
	RequestHeader, ResponseHeader http.Header
	RequestBody, ResponseBody     []byte
	Complete                      bool // the test has read the response to its end
}

// Transport returns a transport that records its exchanges, and writes them to a file when the test ends.
func Transport(t testing.TB, next http.RoundTripper) http.RoundTripper {
	dir := os.Getenv(Variable)
	if dir == "" {
		return next
	}
	r := &recorder{next: next, record: Record{Test: t.Name()}}
	t.Cleanup(func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		f, err := os.CreateTemp(dir, "")
		if err == nil {
			err = errors.Join(gob.NewEncoder(f).Encode(r.record), f.Close())
		}
		if err != nil {
			t.Errorf("recording HTTP exchanges: %v", err)
		}
	})
	return r
}

type recorder struct {
	next   http.RoundTripper
	mu     sync.Mutex // guards the record and its exchanges
	record Record
}

func (r *recorder) RoundTrip(request *http.Request) (_ *http.Response, err error) {
	e := &Exchange{Method: request.Method, URL: request.URL.String(), RequestHeader: request.Header.Clone()}
	if request = request.Clone(request.Context()); request.Body != nil && request.Body != http.NoBody {
		e.RequestBody, err = io.ReadAll(request.Body)
		if err = errors.Join(err, request.Body.Close()); err != nil {
			return nil, err
		}
		request.Body = io.NopCloser(bytes.NewReader(e.RequestBody))
	}
	response, err := r.next.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	e.Status, e.ResponseHeader = response.StatusCode, response.Header.Clone()
	response.Body = &body{response.Body, &r.mu, e}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.record.Exchanges = append(r.record.Exchanges, e)
	return response, nil
}

// body copies what the test reads of a response into its exchange.
type body struct {
	io.ReadCloser
	mu       *sync.Mutex
	exchange *Exchange
}

func (b *body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.exchange.ResponseBody = append(b.exchange.ResponseBody, p[:n]...)
	b.exchange.Complete = b.exchange.Complete || err == io.EOF
	return n, err
}
