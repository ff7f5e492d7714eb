package s3

import (
	"context"
	"crypto/x509"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/locuskv/locus/backup/s3/internal/egress"
)

// stallLimit is how long a request may go without sending or receiving anything.
const stallLimit = time.Minute

// maxAnswer bounds the XML that this package decodes itself, in bytes.
const maxAnswer = 1 << 20

var errStalled = errors.New("the transfer has stalled")

// transport carries the requests to S3 and STS. It ends those that stall, and turns the answers of a busy server into errors.
type transport struct {
	next     http.RoundTripper
	answered atomic.Bool // some request has had a response
}

// newTransport trusts the CAs of a PEM file or, if there is none, those of the system.
func newTransport(bundle setting) (*transport, error) {
	next, err := minio.DefaultTransport(true)
	if err != nil {
		return nil, err
	}
	if bundle.set() {
		pem, err := os.ReadFile(bundle.value)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", bundle.source, err)
		}
		next.TLSClientConfig.RootCAs = x509.NewCertPool()
		if !next.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%s: %s has no PEM certificate", bundle.source, bundle.value)
		}
	}
	return &transport{next: next}, nil
}

func (t *transport) RoundTrip(req *http.Request) (*http.Response, error) {
	if !egress.Allowed(req.URL.Hostname()) {
		return nil, errors.New("tests may use only loopback addresses")
	}
	ctx, cancel := context.WithCancelCause(req.Context())
	watchdog := time.AfterFunc(stallLimit, func() { cancel(errStalled) })
	end := func() { watchdog.Stop(); cancel(nil) }
	req = req.WithContext(ctx)
	if req.Body != nil && req.Body != http.NoBody {
		req.Body = &watchedBody{req.Body, watchdog, func() {}}
	}
	resp, err := t.next.RoundTrip(req)
	if err != nil {
		end()
		return nil, err
	}
	t.answered.Store(true)
	watchdog.Reset(stallLimit)
	resp.Body = &watchedBody{resp.Body, watchdog, end}
	if busy(resp.StatusCode) {
		defer resp.Body.Close()
		var answer struct{ Message string }
		_ = xml.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(&answer) // a proxy sends no XML
		return nil, transientError{errors.New(strings.TrimSuffix(resp.Status+": "+answer.Message, ": "))}
	}
	return resp, nil
}

func busy(status int) bool {
	switch status {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	case http.StatusNotImplemented, http.StatusInsufficientStorage:
		return false
	}
	return status >= 499 // which nginx uses for a closed connection
}

// watchedBody postpones a watchdog for as long as bytes move.
type watchedBody struct {
	io.ReadCloser
	watchdog *time.Timer
	closed   func()
}

func (b *watchedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if n > 0 {
		b.watchdog.Reset(stallLimit)
	}
	if err != nil && err != io.EOF {
		err = transientError{err}
	}
	return n, err
}

func (b *watchedBody) Close() error {
	defer b.closed()
	return b.ReadCloser.Close()
}
