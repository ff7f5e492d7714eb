package events

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/udf/operators"
)

const (
	// A part costs writes in two ranges, however many puts it has. So puts are folded for linger before a step sends
	// them, and for longLinger while more pages wait.
	linger     = 200 * time.Millisecond
	longLinger = 5 * time.Second
	// foldBytes is the size of the parts at which they are sent. It leaves room for the parts of one more put.
	foldBytes = raftstore.MaxPartsBytes / 2
	// MaxOverlap bounds the windows that one put belongs to.
	MaxOverlap = 60
	// maxGroupBytes bounds the values of a group. A put with longer ones has no place in a window.
	maxGroupBytes = 1 << 10
	// mostAhead bounds how far a put's own time is after its commit.
	mostAhead = 366 * 24 * time.Hour
	// MaxAggregatesBytes bounds the aggregates of a job, which each part has.
	MaxAggregatesBytes = 2 << 10
)

// window is the work of a window job in one range.
type window struct {
	*follower
	*locuspb.Window
	windowing *operators.Windowing
	on, into  keys.Layout
	placed    operators.Placed
	key       []byte // scratch for the key of a result

	// The rest is about the puts that were folded since the last step.
	parts  map[string]*part // by the user key of the result
	bytes  int
	counts raftstore.FollowCounts
	folded []*locuspb.Change // those of a backlog, which the step deletes
	since  time.Time         // when the first change was folded; zero: none was
}

type part struct {
	raftstore.Part
	totals operators.Part
}

// Windowing compiles the query of a window job.
func Windowing(o *locuspb.JobOptions) (*operators.Windowing, error) {
	return operators.NewWindowing(o.Where, o.Window.GroupBy, o.Window.Aggregates, o.Window.Time)
}

// RunWindow sends the puts of a range to their windows until ctx ends, or until there is an error. on and into are the layouts
// of the keyspaces of the puts and of the results.
func RunWindow(ctx context.Context, r Range, job *locuspb.Job, on, into keys.Layout, retention time.Duration) (err error) {
	w := &window{Window: job.Work.Options.Window, on: on, into: into, parts: make(map[string]*part)}
	if w.windowing, err = Windowing(job.Work.Options); err != nil {
		return err
	}
	for w.follower, err = follow(r, job, retention); err == nil; {
		err = w.next(ctx)
	}
	return err
}

// next reads a page and folds it, and sends the parts if it is time for that.
func (w *window) next(ctx context.Context) error {
	wait, revision := w.idleWait(), w.saved.Revision
	if !w.since.IsZero() {
		wait = max(0, linger-time.Since(w.since))
	}
	page, err := w.read(ctx, wait)
	if err != nil {
		return err
	}
	if w.saved.Revision != revision { // the job has begun anew
		w.clear()
	}
	for i, c := range page.Changes {
		if w.bytes >= foldBytes || w.bytes > 0 && w.mayFill(c) {
			w.done = w.done.After(page, i)
			if stale, err := w.send(ctx); err != nil || stale {
				return err
			}
		}
		if w.since.IsZero() {
			w.since = time.Now()
			w.Behind(max(hlc.Timestamp(c.Timestamp), w.done.Oldest()))
		}
		if err := w.fold(c); err != nil {
			w.counts.Fail(c.Key, err)
		}
		if w.inBacklog {
			w.folded = append(w.folded, c)
		}
	}
	w.done = w.done.After(page, len(page.Changes))
	behind := len(w.done) > 1 || len(page.Changes) > 0 && w.Now().Sub(hlc.Timestamp(page.To)) > linger
	switch folded := time.Since(w.since); {
	case w.since.IsZero():
		return w.idle()
	case w.inBacklog || w.bytes >= foldBytes || folded >= longLinger || folded >= linger && !behind:
		_, err = w.send(ctx)
	}
	return err
}

// mayFill reports whether the parts of one put may need all the room that a step has beyond foldBytes. Such a put begins a step:
// otherwise the parts of other puts could become errors, only because they were sent together with it. An aggregate keeps a text
// at most twice, as its least and its greatest.
func (w *window) mayFill(c *locuspb.Change) bool {
	slide := cmp.Or(w.SlideMs, w.SizeMs)
	windows := int((w.SizeMs + slide - 1) / slide)
	return windows*len(w.Aggregates)*(len(c.Key)+len(c.Value)) > foldBytes/2
}

// fold adds a put to the parts of its windows. Whether it is late depends on its commit timestamp alone. So the results don't
// depend on when a range gets to it, and no part can arrive at a window after the watermark has passed its final time (rule V4).
// The error says why the put is invalid, which does not stop the job.
func (w *window) fold(c *locuspb.Change) error {
	if c.Deleted {
		return nil
	}
	key := c.Key[w.on.HeaderLen():]
	if !w.windowing.Place(key, c.Value, &w.placed) {
		return w.windowing.Mistyped()
	}
	w.counts.Visited++
	committed := hlc.Timestamp(c.Timestamp).Time().UnixMilli()
	at := committed
	if w.Time != "" {
		at = w.placed.Time.UnixMilli()
	}
	if err := w.checkPlace(committed); err != nil {
		return err
	}
	slide := cmp.Or(w.SlideMs, w.SizeMs)
	late := false
	counted := false
	for start := at - (at%slide+slide)%slide; start > at-w.SizeMs; start -= slide {
		if committed >= start+w.SizeMs+w.LatenessMs {
			late = true
			continue
		}
		p := w.partOf(c.Key, start)
		if w.bytes > 2*raftstore.MaxPartsBytes { // no step has room, so the memory is spared
			p.Error = errLargePut.Error()
		} else {
			w.bytes += p.totals.Add(key, c.Value)
		}
		counted = true
	}
	if counted {
		w.counts.Changed++
	}
	if late {
		w.counts.Late++
	}
	return w.windowing.Mistyped()
}

// checkPlace returns an error if the current put has no place in a window. A time that is far ahead was most likely misread, as
// 2026010215 is for a Unix time of 2034. Its window would keep its state, and have no result, for years.
func (w *window) checkPlace(committedMs int64) error {
	switch p := &w.placed; {
	case p.NoTime != nil:
		return p.NoTime
	case len(p.Path) > maxGroupBytes:
		return fmt.Errorf("the values of its group have more than %d bytes", maxGroupBytes)
	case w.Time != "" && p.Time.UnixMilli() > committedMs+mostAhead.Milliseconds():
		return fmt.Errorf("%s stands for %s, which is more than a year after it was written", w.Time, p.Time.UTC().Format(time.RFC3339))
	}
	return nil
}

// partOf returns the part of the current put's group in the window that begins at a time.
func (w *window) partOf(from []byte, startMs int64) *part {
	w.key = time.UnixMilli(startMs).UTC().AppendFormat(append(w.key[:0], w.placed.Path...), time.RFC3339)
	p := w.parts[string(w.key)]
	if p == nil {
		end := startMs + w.SizeMs
		p = &part{totals: w.windowing.NewPart(), Part: raftstore.Part{From: from, To: w.into.Encode(w.key), WindowPart: &locuspb.WindowPart{
			Job: []byte(api.JobName(w.job)), StartMs: startMs, EndMs: end, FinalMs: end + w.LatenessMs, Aggregates: w.windowing.Aggregates,
			Group: bytes.Clone(w.placed.Group),
		}}}
		w.parts[string(w.key)] = p
		w.bytes += p.Size() + 32*len(w.Aggregates)
	}
	return p
}

// send takes the step that sends the parts. If that is stale, they are dropped, and their puts are read again.
func (w *window) send(ctx context.Context) (stale bool, err error) {
	step := raftstore.Follow{Parts: w.encodeParts(), Counts: w.counts, Folded: w.folded}
	for {
		if _, err := w.Admit(ctx, 0); err != nil {
			return false, err
		}
		attempt := step
		out, err := w.step(&attempt)
		switch api.CodeOf(err) {
		case api.CodeOverloaded: // the range has too many parts that are not delivered yet
			w.Pause(linger, err)
		case api.CodeDiskFull:
			w.Pause(raftstore.PreventedPause(err), err)
		default:
			w.clear()
			return out.Stale, err
		}
	}
}

func (w *window) clear() {
	clear(w.parts)
	w.bytes = 0
	w.counts = raftstore.FollowCounts{}
	w.folded = nil
	w.since = time.Time{}
	w.Behind(0)
}

// encodeParts returns the parts as one step takes them. The largest become errors if they don't fit (rule V1).
func (w *window) encodeParts() (out []raftstore.Part) {
	size := 0
	for _, p := range w.parts {
		if p.Error == "" {
			accumulator, err := p.totals.Encode()
			setAccumulator(p.WindowPart, accumulator, err)
		}
		out, size = append(out, p.Part), size+p.Size()
	}
	if size > raftstore.MaxPartsBytes {
		slices.SortFunc(out, func(a, b raftstore.Part) int { return cmp.Compare(len(b.Accumulator), len(a.Accumulator)) })
	}
	for i := 0; i < len(out) && size > raftstore.MaxPartsBytes; i++ {
		size -= out[i].Size()
		setAccumulator(out[i].WindowPart, nil, errLargePut)
		size += out[i].Size()
	}
	return out
}

var (
	errTooLarge = fmt.Errorf("the aggregates of the window need more than %d KiB", raftstore.MaxWindowBytes>>10)
	errLargePut = fmt.Errorf("the aggregates of one put need more than %d KiB in all its windows", raftstore.MaxPartsBytes>>10)
)

// setAccumulator sets the accumulator of a part or a window, or the error that it has instead.
func setAccumulator(p *locuspb.WindowPart, accumulator []byte, err error) {
	if err == nil && len(accumulator) > raftstore.MaxWindowBytes {
		err = errTooLarge
	}
	p.Accumulator = accumulator
	if err != nil {
		p.Accumulator, p.Error = nil, err.Error()
	}
}
