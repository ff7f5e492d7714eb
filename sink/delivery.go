package sink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/retry"
)

// The pauses between two attempts to send a batch.
const (
	firstPause   = 200 * time.Millisecond
	longestPause = 30 * time.Second
	// longestRetryAfter keeps a receiver from stopping the sink for long.
	longestRetryAfter = 10 * time.Minute
)

// deliver watches the span and sends its changes, until there is a final error.
func (o *owner) deliver(ctx context.Context) error {
	watches := trouble{notes: &o.notes, party: "the changes"}
	for {
		err := o.mayWork(ctx)
		if err == nil {
			err = o.goOn(ctx, &watches)
		}
		lost, _ := errors.AsType[*client.TimestampUnavailableError](err)
		switch {
		case ctx.Err() != nil, errors.Is(err, errReplaced), final(err):
			return err
		case lost != nil:
			// The advice follows the report, because the cluster refuses --existing until it knows of the loss.
			o.notes.say("has lost changes: %s", reason(err))
			err = o.reportNow(ctx, lost)
		default:
			watches.failed(err)
			err = retry.Sleep(ctx, o.o.reportEvery())
		}
		if err != nil {
			return err
		}
	}
}

// goOn follows the changes from the sink's position. If that is too old, and a user has allowed it, the sink begins anew.
func (o *owner) goOn(ctx context.Context, watches *trouble) error {
	before, status := o.state()
	began := time.Now()
	if o.o.Existing && len(before.Position) > 0 && !status.Restart && !o.followed {
		o.notes.say("continues from its saved position: --existing applies only to the first start")
	}
	o.followed = true
	err := o.follow(ctx, before.Position, o.o.Existing, watches)
	// The permission is for the changes that were lost when it was given, not for those that this watch loses much later.
	if status.Restart && time.Since(began) < time.Minute && errors.As(err, new(*client.TimestampUnavailableError)) {
		if status.RestartExisting {
			return o.follow(ctx, nil, true, watches)
		}
		now, err := o.ks.Fresh(ctx, o.span)
		if err != nil {
			return err
		}
		return o.follow(ctx, before.Position.SkipTo(now), false, watches)
	}
	return err
}

// follow sends the changes of one watch. Without a position it begins now.
func (o *owner) follow(ctx context.Context, at client.Position, existing bool, watches *trouble) error {
	w, err := o.watch(ctx, at, existing)
	if err != nil {
		return err
	}
	defer w.Close()
	// Crash: a new sink has saved where it begins before it says so. Otherwise the next process would begin later.
	o.update(func(next *client.SinkReport) { *next = client.SinkReport{Position: w.Position()} })
	if err := o.reportNow(ctx, nil); err != nil {
		return err
	}
	watches.succeeded()
	o.notes.say("is sending changes to %s", o.to.Target())

	var batch []client.Change
	size := 0
	var marked, markDue time.Time
	var resolved client.Timestamp
	defer o.expectMark(0, time.Time{})
	for c, err := range w.Changes() {
		if err != nil {
			return err
		}
		if c.Kind == client.Mark {
			resolved, markDue = c.Timestamp, time.Now().Add(markPatience)
		}
		wanted := c.Kind != client.Mark && !o.skips(c)
		if every := o.o.Resolved; c.Kind == client.Mark && every > 0 && (every <= markEvery || time.Since(marked) >= every) {
			wanted, marked = true, time.Now()
		}
		if wanted {
			batch, size = append(batch, c), size+len(c.Key)+len(c.Value)+len(c.Previous)
		}
		if len(batch) < o.o.Batch && size < batchBytes && w.Buffered() {
			continue
		}
		o.expectMark(0, time.Time{})
		began := time.Now()
		if err := o.send(ctx, batch); err != nil {
			return err
		}
		if resolved != 0 {
			markDue = markDue.Add(time.Since(began)) // the receiver's time does not count
			o.expectMark(resolved, markDue)
		}
		clear(batch)
		batch, size = batch[:0], 0
		position := w.Position()
		o.update(func(next *client.SinkReport) { *next = client.SinkReport{Position: position} })
	}
	return client.ErrClosed
}

func (o *owner) watch(ctx context.Context, at client.Position, existing bool) (*client.Watcher, error) {
	opts := []client.WatchOption{client.Resume(at), client.Resolved(min(cmp.Or(o.o.Resolved, markEvery), markEvery))}
	if len(at) == 0 { // an idle range would begin at its last entry, which may be too old to be held
		now, err := o.ks.Fresh(ctx, o.span)
		if err != nil {
			return nil, err
		}
		opts = append(opts, client.From(now))
	}
	if o.o.Where != "" {
		opts = append(opts, client.Where(o.o.Where), client.OnWarning(func(text string) { o.notes.say("resumes its %s", text) }))
	}
	if o.o.Previous {
		opts = append(opts, client.Previous())
	}
	if o.o.Expiries {
		opts = append(opts, client.Expiries())
	}
	if o.o.NoExpiries {
		opts = append(opts, client.NoExpiries())
	}
	if existing {
		opts = append(opts, client.Existing())
	}
	return o.ks.Watch(ctx, o.span, opts...)
}

// send returns nil when the receiver has taken the changes.
func (o *owner) send(ctx context.Context, changes []client.Change) error {
	if len(changes) == 0 {
		return nil
	}
	oldest := changes[0].Timestamp
	for _, c := range changes {
		oldest = min(oldest, c.Timestamp)
	}
	o.update(func(next *client.SinkReport) { next.Pending = oldest })
	backoff := retry.Backoff{First: firstPause, Longest: longestPause}
	for most := len(changes); len(changes) > 0; {
		if err := o.mayWork(ctx); err != nil {
			return err
		}
		n := min(most, len(changes))
		err := o.to.Send(ctx, changes[:n])
		refused := &RefusedError{}
		switch {
		case err == nil:
			changes = changes[n:]
			backoff.Reset()
			o.receiver.succeeded()
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.As(err, &refused) && (refused.TooLarge || refused.Invalid) && n > 1:
			most = n / 2
		case refused.Gone:
			if err := o.reportNow(ctx, fmt.Errorf("%s accepts no more changes: %w", o.to.Target(), err)); err != nil {
				return err
			}
		default:
			if refused.Reason != "" { // a connection that fails says nothing about the changes
				err = blame(err, changes[:n])
			}
			o.update(func(next *client.SinkReport) { next.WaitsFor = o.to.Target() + ": " + err.Error() })
			o.receiver.failed(err)
			_ = retry.Sleep(ctx, max(backoff.Next(), min(refused.RetryAfter, longestRetryAfter))) // mayWork returns the error
		}
	}
	return nil
}
