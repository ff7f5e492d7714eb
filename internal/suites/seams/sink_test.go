//go:build integration

package seams

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/sink"
)

// sinkRow promises that a receiver which ignores repetitions gets each change exactly once, and in order for each key.
var sinkRow = &row{
	name:  "sink",
	holds: true,
	run:   runSink,
	expect: expectations{
		restore:       endsWith("was replaced"),
		rename:        endsWith("was replaced"),
		recreate:      endsWith("was replaced|does not exist"),
		flush:         goesOn,
		recovery:      endsWith(`is paused until .*--existing.*recover`),
		rebuild:       endsWith("the cluster was replaced"),
		fullDisk:      goesOn,
		quota:         goesOn,
		rateLimit:     goesOn,
		revokedGrant:  endsWith("permission"),
		expiredToken:  endsWith("token.*expired"),
		endedActivity: endsWith("was ended by"),
		merge:         goesOn,
		erasure:       goesOn,
		dayApart:      goesOn,
	},
}

func runSink(c *cell) error {
	to := &receiver{last: map[string]client.Timestamp{}, got: map[string]string{}}
	start := func() <-chan error {
		return c.spawn(func() error {
			return sink.Run(c.ctx, c.ks, c.ks.All(), to, sink.Options{Name: c.row.name, Note: to.note})
		})
	}
	ended := start()
	c.eventually("the sink has begun", func() bool { return to.noted("is sending changes") != "" })

	want := ""
	// change writes a value to two ranges; "-" deletes it.
	change := func(value string) {
		for _, key := range []string{"a", "z"} {
			if value != "-" {
				c.put(key, value)
				continue
			}
			_, err := c.adminKeyspace().Delete(c.ctx, []byte(key))
			require.NoError(c, err)
		}
		want += value + ";"
	}
	delivered := func() (stopped error) {
		c.eventually("the receiver has "+want, func() bool {
			select {
			case stopped = <-ended:
				require.Error(c, stopped, "the sink has ended without an error")
			default:
				if note := to.noted("is paused"); note != "" {
					stopped = errors.New(note)
				}
			}
			return stopped != nil || to.has("a") == want && to.has("z") == want
		})
		return stopped
	}
	change("before")
	require.NoError(c, delivered())
	c.event(func() {
		if c.column.full {
			change("-")
		} else {
			change("meanwhile")
		}
		c.eventually("the sink delivers, or says that it waits", func() bool {
			return to.has("a") == want && to.has("z") == want || c.column.refuses && to.noted("is waiting for") != ""
		})
	})
	if c.column == flush {
		want += "-;"
	}
	change("after")
	err := delivered()
	if errors.As(err, new(*client.KeyspaceNotFoundError)) {
		start() // as a supervisor does. The receiver still has the records of the old keyspace.
		c.eventually("the restarted sink pauses", func() bool { return strings.Contains(to.noted("is paused"), "was replaced") })
	}
	if err != nil {
		require.NotContains(c, to.has("a")+to.has("z"), "after", "the sink has gone on after a gap")
	}
	return err
}

// receiver records the changes and the notes of a sink.
type receiver struct {
	mu    sync.Mutex
	last  map[string]client.Timestamp // of each key
	got   map[string]string           // the values of each key, as runSink writes them
	notes []string
}

func (*receiver) Target() string { return "the receiver" }

func (r *receiver) Send(_ context.Context, changes []client.Change) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, change := range changes {
		key, value := string(change.Key), string(change.Value)
		if change.Kind == client.Delete {
			value = "-"
		}
		if change.Timestamp > r.last[key] {
			r.last[key] = change.Timestamp
			r.got[key] += value + ";"
		}
	}
	return nil
}

func (r *receiver) has(key string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.got[key]
}

func (r *receiver) note(text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.notes = append(r.notes, text)
}

// noted returns the first note that begins with a prefix, or "".
func (r *receiver) noted(prefix string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := slices.IndexFunc(r.notes, func(note string) bool { return strings.HasPrefix(note, prefix) }); i >= 0 {
		return r.notes[i]
	}
	return ""
}
