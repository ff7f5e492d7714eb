package otlp

import (
	"context"
	"encoding/base64"
	"log/slog"
	"net/url"
	"strings"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
)

// basicAuth returns the options that send the user and the password of a URL, which the SDK ignores. They replace the
// headers of the environment, so those are repeated. An Authorization header among them has precedence.
func basicAuth(user *url.Userinfo, headerList string) []otlptracehttp.Option {
	if user == nil {
		return nil
	}
	password, _ := user.Password()
	headers := map[string]string{"authorization": "Basic " + base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password))}
	for pair := range strings.SplitSeq(headerList, ",") {
		name, value, found := strings.Cut(pair, "=")
		name = strings.ToLower(strings.TrimSpace(name))
		if value, err := url.PathUnescape(value); found && err == nil && name != "" && !strings.ContainsAny(name, ": ") {
			headers[name] = strings.TrimSpace(value)
		} // the SDK reports the others
	}
	return []otlptracehttp.Option{otlptracehttp.WithHeaders(headers)}
}

// withoutValues logs the SDK's own errors by their messages alone. Their attributes repeat the setting that the SDK could
// not parse, which may have a password.
type withoutValues struct{ log *slog.Logger }

func (withoutValues) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelError }
func (h withoutValues) WithAttrs([]slog.Attr) slog.Handler         { return h }
func (h withoutValues) WithGroup(string) slog.Handler              { return h }

func (h withoutValues) Handle(ctx context.Context, r slog.Record) error {
	h.log.WarnContext(ctx, "the OpenTelemetry SDK reports an error; check the OTEL_ variables", "error", r.Message)
	return nil
}
