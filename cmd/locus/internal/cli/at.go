package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/text/moment"
)

// AtFlag is a flag that names a point in time, usually --at.
type AtFlag struct {
	text string
	time moment.Time
}

// Register declares --at. The usage says what happens at that time, such as "read the data as of this time".
func (f *AtFlag) Register(c *cobra.Command, usage string) {
	c.Flags().Var(f, "at", usage+": -15m, 2026-01-01T00:00:00Z or a timestamp")
}

func (f *AtFlag) Set(text string) (err error) {
	f.text = text
	f.time, err = moment.Parse(text)
	return err
}

func (f *AtFlag) String() string { return f.text }
func (*AtFlag) Type() string     { return "timestamp" }

// Given reports whether the command line has the flag.
func (f *AtFlag) Given() bool { return f.text != "" }

// Resolve returns the flag's timestamp, or 0 if it is not given. A relative time counts from the cluster's clock or, if
// db is nil, from that of this machine. All calls return the same timestamp.
func (f *AtFlag) Resolve(ctx context.Context, db *client.DB) (client.Timestamp, error) {
	at, err := moment.Resolve(f.time, func() (client.Timestamp, error) {
		if db == nil {
			return client.Timestamp(hlc.FromTime(time.Now())), nil
		}
		return db.Now(ctx)
	})
	if err == nil {
		f.time = moment.Time{At: hlc.Timestamp(at)}
	}
	return at, err
}
