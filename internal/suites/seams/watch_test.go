//go:build integration

package seams

import (
	"fmt"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// watchRow promises to deliver each change once, and those of one key in order.
var watchRow = &row{
	name: "watch",
	run:  runWatch,
	expect: expectations{
		restore:       endsWith("was replaced"),
		rename:        endsWith("was replaced"),
		recreate:      endsWith("was replaced|does not exist"),
		flush:         goesOn,
		recovery:      endsWith("recover"),
		rebuild:       endsWith("cluster was replaced"),
		fullDisk:      goesOn,
		quota:         goesOn,
		rateLimit:     goesOn,
		revokedGrant:  endsWith("permission"),
		expiredToken:  endsWith("expired"),
		endedActivity: endsWith("was ended by"),
		merge:         goesOn,
		erasure:       goesOn,
		dayApart:      goesOnOrEndsWith("history expires"),
	},
}

// markInterval keeps the position of a watch in an idle range within the short retention window of the column merge.
const markInterval = 500 * time.Millisecond

func runWatch(c *cell) error {
	w, err := c.ks.Watch(c.ctx, c.ks.All(), client.Resolved(markInterval))
	require.NoError(c, err)
	want, got := map[string]string{}, make(chan client.Change, 100)
	ended := c.spawn(func() error {
		for change, err := range w.Changes() {
			if err != nil {
				return err
			}
			if change.Kind != client.Mark {
				got <- change
			}
		}
		return nil
	})
	write := func(value string) {
		for _, key := range []string{"a", "z"} {
			c.put(key, value)
			want[key] += fmt.Sprintf("put %s;", value)
		}
	}
	seen := map[string]string{}
	// follow returns when all changes have been delivered, or the watch has ended.
	follow := func() error {
		for seen["a"] != want["a"] || seen["z"] != want["z"] {
			select {
			case change := <-got:
				key := string(change.Key)
				seen[key] += fmt.Sprintf("%s %s;", change.Kind, change.Value)
				require.Equal(c, want[key][:min(len(want[key]), len(seen[key]))], seen[key])
			case err := <-ended:
				require.Error(c, err, "the watch has ended silently")
				return err
			}
		}
		return nil
	}
	write("before")
	require.NoError(c, follow())
	c.event(func() {
		if !c.column.full {
			write("meanwhile")
		}
	})
	if c.column == flush {
		want["a"], want["z"] = want["a"]+"delete ;", want["z"]+"delete ;"
	}
	time.Sleep(time.Second)
	write("after")
	return follow()
}
