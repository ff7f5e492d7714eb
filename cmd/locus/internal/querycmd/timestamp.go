package querycmd

import (
	"errors"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/hlc"
)

// timestampFlag is --at. Its zero value reads the latest data.
type timestampFlag struct{ at hlc.Timestamp }

func (f *timestampFlag) Set(text string) error {
	at, ok := hlc.Parse(text)
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		at, ok = hlc.Make(t.UnixMilli(), 0), t.UnixMilli() > 0 && t.Year() < 2200
	}
	if !ok || at == 0 {
		return errors.New(`expected a timestamp as queries and "put --output json" print it, such as 1767225600000.00001, or a time such as 2026-01-01T00:00:00Z`)
	}
	f.at = at
	return nil
}

func (f *timestampFlag) String() string {
	if f.at == 0 {
		return ""
	}
	return f.at.String()
}

func (*timestampFlag) Type() string { return "timestamp" }

func (f *timestampFlag) option() client.RunOption { return client.AtTimestamp(client.Timestamp(f.at)) }
