package otlp

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
)

func TestSettings(t *testing.T) {
	const endpoint, url = "OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:4318"
	for _, test := range []struct {
		env     map[string]string
		on      bool
		warning string
	}{
		{env: nil},
		{env: map[string]string{"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": url}, on: true},
		{env: map[string]string{endpoint: url, "OTEL_SDK_DISABLED": "TRUE"}},
		{env: map[string]string{endpoint: url, "OTEL_TRACES_EXPORTER": "none"}},
		{env: map[string]string{endpoint: "collector:4318"}, warning: endpoint + " must be an http or https URL"},
		{env: map[string]string{endpoint: url, "OTEL_EXPORTER_OTLP_PROTOCOL": "grpc"}, warning: "only http/protobuf is supported"},
		{env: map[string]string{endpoint: url, "OTEL_EXPORTER_OTLP_PROTOCOL": "grpc", "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL": protocol}, on: true},
	} {
		collector, err := collectorOf(func(name string) string { return test.env[name] })
		require.Equal(t, test.on, collector != nil, test.env)
		if test.warning == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, test.warning)
		}
	}
	_, _, err := Configure(t.Context(), "collector:4318", "dev", slog.New(slog.DiscardHandler), os.Getenv)
	require.EqualError(t, err, "--otlp-endpoint must be an http or https URL, such as http://localhost:4318")
}

// TestCredentialsInTheURL: the SDK alone drops the user, the password and the query without a word.
func TestCredentialsInTheURL(t *testing.T) {
	const endpoint, headers = "OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_HEADERS"
	const basic = "Basic YW5uOnNlY3JldC8x" // ann:secret/1
	seen := make(chan http.Header, 1)
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		seen <- r.Header
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer receiver.Close()
	address := "http://ann:secret%2F1@" + receiver.Listener.Addr().String()
	for name, c := range map[string]struct {
		flag                       string
		env                        map[string]string
		authorization, tenant, log string
	}{
		"flag":          {flag: address, authorization: basic},
		"variable":      {env: map[string]string{endpoint: address}, authorization: basic},
		"other headers": {flag: address, env: map[string]string{headers: "X-Tenant = a%20b"}, authorization: basic, tenant: "a b"},
		"own header":    {flag: address, env: map[string]string{headers: "authorization=Bearer%20t"}, authorization: "Bearer t"},
		"query":         {flag: receiver.URL + "?key=secret", log: headers},
		"bad variables": {
			flag: address, env: map[string]string{endpoint: "http://ann:secret#@127.0.0.1", headers: "Key: secret"},
			authorization: basic, log: "parse headers",
		},
	} {
		t.Run(name, func(t *testing.T) {
			for name, value := range c.env {
				t.Setenv(name, value)
			}
			log, err := os.Create(filepath.Join(t.TempDir(), "log"))
			require.NoError(t, err)
			defer log.Close()
			provider, stop, err := Configure(t.Context(), c.flag, "dev", slog.New(slog.NewTextHandler(log, nil)), os.Getenv)
			require.NoError(t, err)
			t.Cleanup(stop)
			_, span := provider.Tracer("test").Start(t.Context(), "span")
			span.End()
			if err := provider.(*sdktrace.TracerProvider).ForceFlush(t.Context()); err != nil { // otherwise the span had left, and the error is logged
				require.NotContains(t, err.Error(), "secret")
			}
			header := <-seen
			require.Equal(t, c.authorization, header.Get("Authorization"))
			require.Equal(t, c.tenant, header.Get("X-Tenant"))
			logged, err := os.ReadFile(log.Name())
			require.NoError(t, err)
			require.Contains(t, string(logged), c.log)
			require.NotContains(t, string(logged), "secret")
		})
	}
}

// TestAnUnescapedPasswordIsRefused: its parts would become the port and the path, which errors repeat.
func TestAnUnescapedPasswordIsRefused(t *testing.T) {
	for _, password := range []string{"1/secret", "1?secret", "1#secret", "secret/1", "secret%"} {
		_, err := tracesURL("http://localhost:" + password + "@127.0.0.1")
		require.ErrorContains(t, err, "percent-encode")
		require.NotContains(t, err.Error(), "secret")
	}
}
