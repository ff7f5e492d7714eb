package nodelog

import (
	"fmt"
	"io"
	"log/slog"
	"unicode/utf8"

	"github.com/locuskv/locus/internal/text/recordtext"
)

// Format is the form of the lines.
type Format string

// The formats.
const (
	Text Format = "text"
	JSON Format = "json"
)

// New makes a logger that writes to w what is at least as severe as least.
func New(w io.Writer, format Format, least slog.Level) (*slog.Logger, error) {
	o := &slog.HandlerOptions{Level: least}
	switch format {
	case Text:
		return slog.New(slog.NewTextHandler(w, o)), nil
	case JSON:
		o.ReplaceAttr = asText
		return slog.New(slog.NewJSONHandler(w, o)), nil
	}
	return nil, fmt.Errorf("%q is invalid: must be text or json", format)
}

// asText lets ids, durations and errors be the same in JSON as in text, and not the numbers or objects that Go makes of
// them. Bytes that are not UTF-8, which JSON can't hold, are written as "locus scan" writes them.
func asText(_ []string, a slog.Attr) slog.Attr {
	if a.Value.Kind() != slog.KindTime {
		switch v := a.Value.Any().(type) {
		case error, fmt.Stringer:
			a.Value = slog.StringValue(fmt.Sprint(v))
		}
	}
	if a.Value.Kind() == slog.KindString && !utf8.ValidString(a.Value.String()) {
		a.Value = slog.StringValue(recordtext.Printable([]byte(a.Value.String())))
	}
	return a
}
