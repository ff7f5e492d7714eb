// Package traceparent reads and writes the traceparent header of W3C Trace Context, and carries it in contexts. It exists
// so that clients and nodes can pass on a trace without importing OpenTelemetry.
package traceparent

import (
	"context"
	"encoding/hex"
	"fmt"
	"strings"
)

// Parent identifies the span that has made a request.
type Parent struct {
	Trace [16]byte
	Span  [8]byte
	Flags byte
}

// length is that of a header of version 00: "00-<trace>-<span>-<flags>".
const length = 55

// Parse returns false if a header is malformed. Of later versions it reads the fields that version 00 has.
func Parse(header string) (p Parent, ok bool) {
	if len(header) < length || len(header) > length && (header[length] != '-' || header[:2] == "00") {
		return p, false
	}
	var version, flags [1]byte
	ok = header[2] == '-' && header[35] == '-' && header[52] == '-' && !strings.ContainsAny(header[:length], "ABCDEF") &&
		decode(version[:], header[:2]) && decode(p.Trace[:], header[3:35]) && decode(p.Span[:], header[36:52]) &&
		decode(flags[:], header[53:length])
	if !ok || version[0] == 0xff || p.Trace == [16]byte{} || p.Span == [8]byte{} {
		return Parent{}, false
	}
	p.Flags = flags[0]
	return p, true
}

func decode(dst []byte, digits string) bool {
	_, err := hex.Decode(dst, []byte(digits))
	return err == nil
}

// String returns the header in version 00.
func (p Parent) String() string { return fmt.Sprintf("00-%x-%x-%02x", p.Trace, p.Span, p.Flags) }

type contextKey struct{}

// With returns a context whose requests carry a header. It returns ctx if the header is malformed.
func With(ctx context.Context, header string) context.Context {
	p, ok := Parse(header)
	if !ok {
		return ctx
	}
	if len(header) > length {
		header = p.String()
	}
	return context.WithValue(ctx, contextKey{}, header)
}

// From returns the header of a context, or "".
func From(ctx context.Context) string {
	header, _ := ctx.Value(contextKey{}).(string)
	return header
}
