package nodelog

import (
	"context"
	"io"
	"log/slog"
	"os"
	"strings"

	"google.golang.org/grpc/grpclog"
)

// TakeLibraries lets the libraries that log for the whole process write to l: those that use Go's package log, among them
// the HTTP server, and gRPC. REQUIRES: the process has not used gRPC yet.
func TakeLibraries(l *slog.Logger) {
	slog.SetLogLoggerLevel(slog.LevelWarn) // what package log prints has no level
	slog.SetDefault(l)

	// gRPC writes a message to the writer of its severity and to those of all lower ones. So the one writer gets each
	// message once, from the severity on that gRPC's own variable names.
	info := io.Discard
	warning := io.Discard
	failure := io.Discard
	to := io.Writer(grpcWriter{l})
	switch strings.ToLower(os.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL")) {
	case "info":
		info = to
	case "warning":
		warning = to
	case "", "error":
		failure = to
	}
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(info, warning, failure))
}

// grpcWriter takes gRPC's messages, each in one call: a date, a time, the severity and a colon, then the text.
type grpcWriter struct{ to *slog.Logger }

func (w grpcWriter) Write(line []byte) (int, error) {
	text, level := strings.TrimSpace(string(line)), slog.LevelWarn
	if before, after, ok := strings.Cut(text, ": "); ok {
		text = after
		if strings.HasSuffix(before, "ERROR") || strings.HasSuffix(before, "FATAL") {
			level = slog.LevelError
		}
	}
	w.to.Log(context.Background(), level, text, "package", "grpc")
	return len(line), nil
}
