package sink

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// vectorSecret and the values in TestSignature are the test vector of the Standard Webhooks libraries.
const vectorSecret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"

func TestSignature(t *testing.T) {
	s, err := ParseSecrets("# current\r\n" + vectorSecret + "\r\n")
	require.NoError(t, err)
	require.Equal(t, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=",
		s.sign("msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330", []byte(`{"test": 2432232314}`)))
	for _, bad := range []string{"", "# none", "whsec_", "whsec_AAAA", "whsk_AAAA", vectorSecret + " AAAA!", strings.Repeat("AAAA", 22)} {
		_, err := ParseSecrets(bad)
		require.Error(t, err, bad)
		require.NotContains(t, err.Error(), "AAAA")
	}
}

func TestSignedRequests(t *testing.T) {
	type request struct {
		http.Header
		body []byte
	}
	requests := make(chan request, 1)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests <- request{r.Header, body}
	}))
	defer receiver.Close()
	var secrets []string
	w, err := NewWebhook(WebhookOptions{URL: receiver.URL, Secrets: func() (Secrets, error) { return ParseSecrets(strings.Join(secrets, "\n")) }})
	require.NoError(t, err)
	defer w.Close()
	send := func(at client.Timestamp) error {
		return w.Send(t.Context(), []client.Change{{Kind: client.Delete, Key: []byte("k"), Timestamp: at}})
	}
	verifiedID := func(at client.Timestamp) string {
		require.NoError(t, send(at))
		r := <-requests
		for _, text := range secrets {
			s, err := ParseSecrets(text)
			require.NoError(t, err)
			require.Contains(t, strings.Split(r.Get("webhook-signature"), " "), s.sign(r.Get("webhook-id"), r.Get("webhook-timestamp"), r.body))
		}
		require.Regexp(t, `^\d{10}$`, r.Get("webhook-timestamp"))
		return r.Get("webhook-id")
	}
	require.Error(t, send(1))
	require.Empty(t, requests, "nothing is sent unsigned")
	secrets = []string{vectorSecret}
	first := verifiedID(1)
	secrets = append(secrets, "whsec_"+strings.Repeat("A", 43)+"=")
	require.Equal(t, first, verifiedID(1))
	require.NotEqual(t, first, verifiedID(2))
	require.NotEqual(t, deliveryID("a", nil), deliveryID("b", nil))
}
