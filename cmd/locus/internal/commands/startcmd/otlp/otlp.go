// Package otlp sends the spans of a node to an OpenTelemetry collector, with OTLP over HTTP.
package otlp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"strings"
	"time"

	"github.com/go-logr/logr"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"
)

const (
	// flushTime bounds the export of the last spans, so that a dead collector does not hold up a shutdown.
	flushTime = time.Second
	// warnInterval is the minimum time between two warnings about failed exports.
	warnInterval = time.Minute
	protocol     = "http/protobuf"
)

// Configure returns the tracer provider for a node of the given version, or nil if neither endpoint nor the standard
// environment variables name a collector. getenv decides only that and the credentials: the SDK reads its settings from the
// environment of the process. The caller must call stop after the node has stopped. Failures are logged through
// OpenTelemetry's global error handler and logger.
func Configure(
	ctx context.Context, endpoint, version string, log *slog.Logger, getenv func(string) string,
) (_ trace.TracerProvider, stop func(), err error) {
	var options []otlptracehttp.Option
	var collector *url.URL
	if endpoint != "" {
		if collector, err = tracesURL(endpoint); err != nil {
			return nil, nil, fmt.Errorf("--otlp-endpoint %w", err)
		}
		options = append(options, otlptracehttp.WithEndpointURL(collector.String()))
	} else if collector, err = collectorOf(getenv); collector == nil {
		if err != nil { // the variables may be meant for other programs, so the node still starts
			log.Warn("traces are not exported", "error", err)
		}
		return nil, func() {}, nil
	}
	_, headers := setting(getenv, "HEADERS")
	options = append(options, basicAuth(collector.User, headers)...)
	if collector.RawQuery != "" {
		log.Warn("the query of the collector's URL is not sent: put credentials into OTEL_EXPORTER_OTLP_HEADERS")
	}
	otel.SetLogger(logr.FromSlogHandler(withoutValues{log}))
	sometimes := &rate.Sometimes{Interval: warnInterval}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) {
		sometimes.Do(func() { log.Warn("exporting traces failed", "error", err) })
	}))
	exporter, err := otlptracehttp.New(ctx, options...)
	if err != nil {
		return nil, nil, fmt.Errorf("configuring the export of traces: %w", err)
	}
	res, err := resource.New(ctx, resource.WithHost(), resource.WithTelemetrySDK(),
		resource.WithAttributes(attribute.String("service.name", "locus"), attribute.String("service.version", version)),
		resource.WithFromEnv())
	if err != nil { // res has the other attributes
		log.Warn("some resource attributes of traces are missing", "error", err)
	}
	provider := sdktrace.NewTracerProvider(sdktrace.WithBatcher(exporter), sdktrace.WithResource(res))
	return provider, func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), flushTime)
		defer cancel()
		if err := provider.Shutdown(ctx); err != nil {
			log.Warn("the last traces were not exported", "error", err)
		}
	}, nil
}

// setting returns a variable of the exporter. The one for traces has precedence over the one for all signals.
func setting(getenv func(string) string, name string) (variable, value string) {
	if variable = "OTEL_EXPORTER_OTLP_TRACES_" + name; getenv(variable) == "" {
		variable = "OTEL_EXPORTER_OTLP_" + name
	}
	return variable, strings.TrimSpace(getenv(variable))
}

// collectorOf returns the collector to which the environment asks for an export, or nil. The error says why an export that
// it asks for is impossible.
func collectorOf(getenv func(string) string) (*url.URL, error) {
	variable, endpoint := setting(getenv, "ENDPOINT")
	exporters := cmp.Or(getenv("OTEL_TRACES_EXPORTER"), "otlp")
	if endpoint == "" || strings.EqualFold(getenv("OTEL_SDK_DISABLED"), "true") || !strings.Contains(exporters, "otlp") {
		return nil, nil
	}
	collector, err := tracesURL(endpoint)
	if err != nil {
		return nil, fmt.Errorf("%s %w", variable, err)
	}
	if variable, p := setting(getenv, "PROTOCOL"); p != "" && p != protocol {
		return nil, fmt.Errorf("%s is %q, but only %s is supported, for which collectors listen on port 4318", variable, p, protocol)
	}
	return collector, nil
}

// tracesURL returns the URL for the traces of a collector. Its error does not repeat the endpoint, which may have a password.
func tracesURL(endpoint string) (*url.URL, error) {
	u, err := url.Parse(endpoint)
	// A slash in a password ends the host, and the rest of the password would be logged as the path.
	if strings.Contains(endpoint, "@") && (err != nil || strings.Contains(u.EscapedPath()+u.RawQuery+u.EscapedFragment(), "@")) {
		return nil, errors.New("is not a valid URL: percent-encode the special characters of its password, and any @ after the host")
	}
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return nil, errors.New("must be an http or https URL, such as http://localhost:4318")
	}
	if !strings.HasSuffix(u.Path, "/v1/traces") {
		u.Path = strings.TrimSuffix(u.Path, "/") + "/v1/traces"
	}
	return u, nil
}
