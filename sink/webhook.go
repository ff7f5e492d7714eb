package sink

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/machine"
)

// DefaultRequestTimeout is the default of WebhookOptions.Timeout.
const DefaultRequestTimeout = 30 * time.Second

// WebhookOptions are the options of NewWebhook.
type WebhookOptions struct {
	// URL is where changes are posted, by http or https. A user and password in it are sent as basic authentication.
	URL string
	// Header is sent with each request. AddHeader fills it from text.
	Header http.Header
	// Timeout is how long the receiver has for a request. 0: DefaultRequestTimeout.
	Timeout time.Duration
	// RootCAs verify the receiver's certificate. nil: those of the system.
	RootCAs *x509.CertPool
	// Format is the form of the lines.
	Format Format
	// Source distinguishes the delivery ids of sinks that post to the same receiver. Use the sink's name.
	Source string
	// Secrets returns the secrets that sign a request. It is called for each attempt, so they can be rotated while the
	// sink runs. If it fails, so does the attempt. nil: requests are not signed.
	Secrets func() (Secrets, error)
}

// Webhook is a Receiver that posts each batch as lines of JSON (application/x-ndjson). A 2xx response acknowledges the
// batch. It follows no redirects, because they would take the data and the headers to another address. It uses the
// proxy that HTTPS_PROXY or HTTP_PROXY names.
type Webhook struct {
	o      WebhookOptions
	target string
	client *http.Client
}

// NewWebhook returns a webhook, without any I/O. Its errors don't quote the URL, which may have secrets.
func NewWebhook(o WebhookOptions) (*Webhook, error) {
	u, err := url.Parse(o.URL)
	switch {
	case !strings.HasPrefix(strings.ToLower(o.URL), "http://") && !strings.HasPrefix(strings.ToLower(o.URL), "https://"):
		return nil, errors.New("the URL must begin with https:// or http://")
	case err != nil:
		return nil, errors.New("the URL is not valid: check its port, and write special characters as %XX")
	case u.Hostname() == "":
		return nil, errors.New("the URL has no host")
	case o.Timeout < 0:
		return nil, fmt.Errorf("the request timeout must be positive, not %s", o.Timeout)
	}
	o.Timeout = cmp.Or(o.Timeout, DefaultRequestTimeout)
	header := http.Header{"Content-Type": {"application/x-ndjson"}, "User-Agent": {"locus-sink"}}
	for name, values := range o.Header {
		header[http.CanonicalHeaderKey(name)] = values
	}
	o.Header = header
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: o.RootCAs}, IdleConnTimeout: time.Minute,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return machine.From(ctx).Dial(ctx, nil, address)
		},
	}
	return &Webhook{o: o, target: u.Scheme + "://" + u.Host, client: &http.Client{Transport: transport, CheckRedirect: noRedirect}}, nil
}

func noRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// Target returns the scheme and the host of the URL. The path is left out too, because many services have a token there.
func (w *Webhook) Target() string { return w.target }

// Close closes the connection to the receiver.
func (w *Webhook) Close() { w.client.CloseIdleConnections() }

// Send posts changes once. Its error includes only the response status, because the body may echo secrets.
func (w *Webhook) Send(ctx context.Context, changes []client.Change) error {
	var body []byte // not reused: the transport may still read it after an early answer
	for _, c := range changes {
		body = w.o.Format.Append(body, c)
	}
	ctx, cancel := context.WithTimeout(ctx, w.o.Timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, w.o.URL, bytes.NewReader(body))
	if err != nil {
		return withoutURL(err)
	}
	req.Header, req.Host = w.o.Header.Clone(), cmp.Or(w.o.Header.Get("Host"), req.Host)
	if err := w.identify(req.Header, body); err != nil {
		return err
	}
	resp, err := w.client.Do(req)
	switch {
	case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		return fmt.Errorf("timeout: no response within %s", w.o.Timeout)
	case errors.Is(err, io.EOF):
		return errors.New("the connection was closed without a response")
	case err != nil:
		return withoutURL(err)
	}
	defer resp.Body.Close()
	_, _ = io.CopyN(io.Discard, resp.Body, 64<<10) // so that the connection is used again
	if resp.StatusCode/100 == 2 {
		return nil
	}
	return refusal(resp, time.Now())
}

// identify sets the headers of Standard Webhooks.
func (w *Webhook) identify(h http.Header, body []byte) error {
	id, now := deliveryID(w.o.Source, body), strconv.FormatInt(time.Now().Unix(), 10)
	h.Set("Webhook-Id", id)
	h.Set("Webhook-Timestamp", now)
	if w.o.Secrets == nil {
		return nil
	}
	secrets, err := w.o.Secrets()
	if err != nil || len(secrets.keys) == 0 {
		return cmp.Or(err, errNoSecret)
	}
	h.Set("Webhook-Signature", secrets.sign(id, now, body))
	return nil
}

func withoutURL(err error) error {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return failed.Err
	}
	return err
}

func refusal(resp *http.Response, now time.Time) *RefusedError {
	e := &RefusedError{
		Reason:   strings.TrimSpace(fmt.Sprintf("the response status is %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))),
		TooLarge: resp.StatusCode == http.StatusRequestEntityTooLarge,
		Invalid:  resp.StatusCode == http.StatusBadRequest || resp.StatusCode == http.StatusUnprocessableEntity,
		Gone:     resp.StatusCode == http.StatusGone,
	}
	if resp.StatusCode/100 == 3 {
		e.Reason += ", and redirects are not followed: give the final URL"
	}
	after := resp.Header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(after, 10, 32); err == nil {
		e.RetryAfter = time.Duration(seconds) * time.Second
	} else if at, err := http.ParseTime(after); err == nil {
		e.RetryAfter = max(0, at.Sub(now))
	}
	if e.RetryAfter > 0 {
		e.Reason += fmt.Sprintf(", with Retry-After %s", e.RetryAfter.Round(time.Second))
	}
	return e
}

// AddHeader adds a header that is written as "Name: value". Its errors don't quote the value, which may be a secret.
func AddHeader(h http.Header, line string) error {
	name, value, ok := strings.Cut(line, ":")
	notInName := func(c rune) bool { return c <= ' ' || c > '~' || strings.ContainsRune(`"(),/;<=>?@[\]{}`, c) }
	if !ok || name == "" || strings.ContainsFunc(name, notInName) {
		return errors.New(`a header is written as "Name: value"`)
	}
	switch value = strings.TrimSpace(value); {
	case value == "": // as from a variable that is not set
		return fmt.Errorf("the header %s has no value", name)
	case strings.ContainsFunc(value, func(c rune) bool { return c < ' ' && c != '\t' || c == 0x7f }):
		return fmt.Errorf("the value of the header %s has a control character", name)
	}
	h.Add(name, value)
	return nil
}
