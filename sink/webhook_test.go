package sink

import (
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestRetryAfter(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for header, want := range map[string]time.Duration{
		"": 0, "7": 7 * time.Second, "-1": 0, "soon": 0, "Fri, 02 Jan 2026 03:05:05 GMT": time.Minute, "Fri, 02 Jan 2026 03:00:00 GMT": 0,
	} {
		require.Equal(t, want, refusal(&http.Response{StatusCode: 429, Header: http.Header{"Retry-After": {header}}}, now).RetryAfter, header)
	}
}

func TestWrongAddressesAndHeadersAreNotQuoted(t *testing.T) {
	for _, url := range []string{"127.0.0.1/secret", "http:///secret", "http://me:secret%@127.0.0.1/", "http://me:secret/x@127.0.0.1"} {
		_, err := NewWebhook(WebhookOptions{URL: url})
		require.Error(t, err, url)
		require.NotContains(t, err.Error(), "secret")
	}
	for _, line := range []string{"secret", "Bearer secret: x", "A: secret\nB: c", "A: ", ": secret"} {
		err := AddHeader(http.Header{}, line)
		require.Error(t, err, line)
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestWebhookOverTLS(t *testing.T) {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		assert.Equal(t, `{"kind":"delete","key":"a","timestamp":"1.00002"}`+"\n", string(body))
		assert.Equal(t, "application/x-ndjson", r.Header.Get("Content-Type"))
		w.WriteHeader(http.StatusAccepted)
	}))
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	defer s.Close()
	send := func(roots *x509.CertPool) error {
		w, err := NewWebhook(WebhookOptions{URL: s.URL, RootCAs: roots})
		require.NoError(t, err)
		defer w.Close()
		return w.Send(t.Context(), []client.Change{{Kind: client.Delete, Key: []byte("a"), Timestamp: 1<<16 | 2}})
	}
	require.ErrorContains(t, send(nil), "certificate")
	roots := x509.NewCertPool()
	roots.AddCert(s.Certificate())
	require.NoError(t, send(roots))
}
