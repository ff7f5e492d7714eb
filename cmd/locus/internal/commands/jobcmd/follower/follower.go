// Package follower prints the changes of a span as lines, and keeps its position in a file.
//
// What it guarantees: the file is never ahead of the lines that were written. After an orderly end it is exactly behind them,
// so the next run prints no line twice. After a crash the lines of the last moment are printed again.
package follower

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/sink"
)

const (
	// flushBytes is the size from which lines are written although more are buffered.
	flushBytes = 64 << 10
	// defaultRefresh is far below the retention window. Each refresh costs every idle range an entry.
	defaultRefresh = 30 * time.Second
)

// Options are the options of Run.
type Options struct {
	// Watch has the options of the watch, except for Resume, Resolved and Hold.
	Watch []client.WatchOption
	// Hold is for how long positions are held. NotHeld is called when the cluster begins to refuse that.
	Hold    time.Duration
	NotHeld func(error)
	// Resolved is the interval of the marks that are printed; 0: none.
	Resolved time.Duration
	// File keeps the position; nil: none is kept.
	File *File
	// Refresh is how often the position in File advances while nothing changes, at least. 0: 30 s.
	Refresh time.Duration
	// Limit is the number of changes after which Run ends; marks don't count. 0: no limit.
	Limit  int
	Format sink.Format
	// Begun is called once every later write is sure to be printed, also by the next run.
	Begun func()
}

// Run writes a line for each change to out. It returns nil at the limit, and when ctx ends after the watch has begun.
func Run(ctx context.Context, ks *client.Keyspace, span client.Span, out io.Writer, o Options) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w, err := o.begin(ctx, ks, span)
	if err != nil {
		return err
	}
	defer w.Close()
	if o.File == nil {
		o.Begun()
		return o.File.explain(o.print(ctx, w, out, func() {}))
	}
	if err := o.File.write(w.Position()); err != nil {
		return err
	}
	o.Begun()
	s := startSaver(o.File, out, cancel)
	err = o.print(ctx, w, out, func() { s.offer(w.Position()) })
	return cmp.Or(s.close(), o.File.explain(err))
}

func (o Options) begin(ctx context.Context, ks *client.Keyspace, span client.Span) (*client.Watcher, error) {
	opts := slices.Clone(o.Watch)
	if o.Hold > 0 {
		name, err := o.File.holdName()
		if err != nil {
			return nil, err
		}
		opts = append(opts, client.Hold(o.Hold).Named(name))
	}
	if every := o.markEvery(); every != 0 {
		opts = append(opts, client.Resolved(every))
	}
	if !o.File.Exists() {
		return ks.Watch(ctx, span, opts...)
	}
	w, err := ks.Watch(ctx, span, append(opts, client.Resume(o.File.position))...)
	if invalid, ok := errors.AsType[*client.InvalidArgumentError](err); ok {
		// The position is the cause unless the watch is refused without it, too. The file's hold must not be replaced.
		if w, err = ks.Watch(ctx, span, append(opts, client.Hold(0))...); err == nil {
			w.Close()
			return nil, fmt.Errorf("%s: %s; specify this watch's position file, or %s", o.File.name, invalid.Reason, beginAnew)
		}
	}
	return w, o.File.explain(err)
}

// markEvery returns the interval of the watch's marks, of which not all need be printed; 0: there are none.
func (o Options) markEvery() time.Duration {
	refresh := cmp.Or(o.Refresh, defaultRefresh)
	if o.File == nil || o.Resolved != 0 && o.Resolved < refresh {
		return o.Resolved
	}
	return refresh
}

// print writes the lines. It calls written whenever out has all changes that the watcher has yielded.
func (o Options) print(ctx context.Context, w *client.Watcher, out io.Writer, written func()) error {
	var (
		lines    []byte
		changes  int
		markedAt time.Time
		notHeld  error
	)
	flush := func() error {
		if len(lines) > 0 {
			if _, err := out.Write(lines); err != nil {
				return err
			}
		}
		lines = lines[:0]
		written()
		was := notHeld
		if notHeld = w.HoldError(); notHeld != nil && was == nil {
			o.NotHeld(notHeld)
		}
		return nil
	}
	for c, err := range w.Changes() {
		switch {
		case err != nil && ctx.Err() != nil:
			return flush()
		case err != nil:
			return cmp.Or(flush(), err)
		case c.Kind != client.Mark:
			lines = o.Format.Append(lines, c)
			changes++
		case o.Resolved != 0 && (o.Resolved == o.markEvery() || time.Since(markedAt) >= o.Resolved):
			lines, markedAt = o.Format.Append(lines, c), time.Now()
		}
		if o.Limit > 0 && changes == o.Limit {
			break
		}
		if len(lines) >= flushBytes || !w.Buffered() {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return flush()
}
