package raftstore

import (
	"bytes"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/keyrecord"
)

// A window job folds the puts of each range into parts: one for each group and window of time. A step sends them as messages
// to the keys of the results, where each is merged exactly once into the window's key record (rule V1):
//
//	range of the puts: [frontier, parts] -- Deliver --> range of the result: [window, receipt] ... [result, window removed]
//
// The result is put when the job's watermark has passed the window's end: every put committed before has been merged by then.
// Parts that come later correct it, until the watermark passes the time from which no put counts any more (rule V4).

// Windows is what a store needs for the results of window jobs.
type Windows interface {
	// Merge adds a part to the state of its window. It never fails: an error becomes the state. It runs on the sequencer.
	Merge(state, part *locuspb.WindowPart)
	// Result returns the value that is put for a window, at most keys.MaxValueLen long. It runs on the sequencer.
	Result(state *locuspb.WindowPart) []byte
	// Watermark calls done once with a timestamp up to which all puts of a job have reached their windows, and tries for one
	// that is at least wanted. It must not wait. ended: the job does not exist any more.
	Watermark(job []byte, wanted hlc.Timestamp, done func(watermark hlc.Timestamp, ended bool))
}

// Part is a message of a window job. From is a key of the range, under which it is kept until it is delivered.
type Part struct {
	From, To []byte
	*locuspb.WindowPart
}

const (
	// MaxWindowBytes bounds the accumulator of a part or a window, and MaxPartsBytes what the parts of one step take (Part.Size).
	MaxWindowBytes = 256 << 10
	MaxPartsBytes  = keys.MaxWriteBytes
	// correctionPause is the least time between two results of a window.
	correctionPause = time.Second
	// A window whose job is behind asks for the watermark again after a quarter of the time that it has waited, within these
	// bounds.
	leastWindowPause   = 100 * time.Millisecond
	longestWindowPause = 2 * time.Second
)

// Size returns about how much the part adds to an entry.
func (p *Part) Size() int { return len(p.From) + len(p.To) + p.SizeVT() + 2*keys.WriteOverhead }

// sendParts sends the parts of a step. Their puts are above a timestamp.
func (b *batch) sendParts(parts []Part, after hlc.Timestamp) error {
	if len(parts) == 0 {
		return nil
	}
	size := 0
	for i := range parts {
		if size += parts[i].Size(); size > MaxPartsBytes || parts[i].Size() > keys.MaxValueLen || !b.desc.Span.Contains(parts[i].From) {
			return &api.InternalError{Reason: "the parts of a window job are too large, or of another range"}
		}
	}
	if err := b.roomFor(false); err != nil {
		return err
	}
	for _, p := range parts {
		p.After = uint64(after)
		b.sent = []*locuspb.Message{{Key: p.To, Window: p.WindowPart}}
		b.post(p.From, 0)
	}
	return nil
}

// undeliveredParts returns the highest timestamp up to which the puts of a job's steps in a span have all reached their
// windows; hlc.Max if no part is on its way. Otherwise a window would be closed before its last part arrives (rule V2).
func (r *Replica) undeliveredParts(seq ids.Seq, job []byte, span keys.Span) (hlc.Timestamp, error) {
	after := hlc.Max
	var failed error
	err := r.messages(seq, span, func(rec *keyrecord.Record) bool {
		m, err := decodeMessageRecord(rec)
		if failed = err; bytes.Equal(m.GetWindow().GetJob(), job) {
			after = min(after, hlc.Timestamp(m.Window.After))
		}
		return failed == nil
	})
	if err == nil {
		err = failed
	}
	return after, err
}

func decodeWindow(rec *keyrecord.Record) (*locuspb.WindowPart, error) {
	w := &locuspb.WindowPart{}
	if err := proto.Unmarshal(rec.Body, w); err != nil {
		return nil, fmt.Errorf("raftstore: window of job %q: %w", rec.ID, err)
	}
	return w, nil
}

// atMillis returns the first timestamp of a Unix time, and at least 1: a record that is due at 0 is never due.
func atMillis(ms int64) hlc.Timestamp { return max(1, hlc.Timestamp(0).AddMillis(ms)) }

// mergeWindow merges the part that a message brings into its window.
func (b *batch) mergeWindow(key []byte, m *locuspb.Message) error {
	windows := b.q.r.store.opts.Windows
	if windows == nil {
		return &api.UnavailableError{Reason: "this store computes no windows"}
	}
	state := m.Window
	rec, err := b.view.record(keyrecord.Window, key, state.Job)
	if rec != nil {
		state, err = decodeWindow(rec)
	}
	switch {
	case err != nil:
		b.failed = err
		return err
	case rec == nil:
		state = proto.CloneOf(state)
		state.After = 0
		rec = &keyrecord.Record{Kind: keyrecord.Window, Key: key, ID: state.Job, Revision: 1, Due: atMillis(state.EndMs)}
	default:
		windows.Merge(state, m.Window)
	}
	// NB: the revision rises only with the due time. If each merge raised it, parts that keep arriving would keep the result
	// from being put.
	if state.Shown && !state.Changed {
		rec.Due, rec.Revision = min(rec.Due, b.entry.TS.Add(correctionPause)), rec.Revision+1
	}
	state.Changed = true
	rec.Body = mustMarshal(state)
	b.setRecord(rec)
	return nil
}

// actOnWindow is the dueHandler of windows.
func (s *Store) actOnWindow(r *Replica, d dueRecord, done func(hlc.Timestamp)) {
	rec, _, err := r.newest(&d)
	if err != nil {
		done(s.clock.Now().Add(undeliveredPause))
		return
	}
	if rec == nil {
		done(0)
		return
	}
	state, err := decodeWindow(rec)
	if err != nil {
		s.fatal(err)
		return
	}
	wanted := atMillis(state.FinalMs)
	if state.Changed {
		wanted = atMillis(state.EndMs)
	}
	s.opts.Windows.Watermark(state.Job, wanted, func(watermark hlc.Timestamp, ended bool) {
		now := s.clock.Now()
		if watermark < wanted && !ended {
			done(now.Add(min(max(now.Sub(wanted)/4, leastWindowPause), longestWindowPause)))
			return
		}
		r.seq.submit(&command{
			act: func(b *batch) (*locuspb.Response, error) {
				return &locuspb.Response{}, b.showWindow(d, watermark, ended)
			},
			done: func(resp *locuspb.Response) {
				if resp.Error != nil {
					done(now.Add(undeliveredPause))
					return
				}
				done(0)
			},
		})
	})
}

// showWindow puts the result of a window whose end the watermark has passed, and removes the window if no part can come any
// more. The window of a job that has ended is removed without a result, because parts may be missing.
func (b *batch) showWindow(d dueRecord, watermark hlc.Timestamp, ended bool) error {
	rec := b.dueNow(&d)
	if rec == nil {
		return b.failed
	}
	state, err := decodeWindow(rec)
	if err != nil {
		b.failed = err
		return err
	}
	if state.Changed && !ended {
		b.add([]entry.DataWrite{{Key: rec.Key, Value: b.q.r.store.opts.Windows.Result(state)}})
	}
	if ended || watermark >= atMillis(state.FinalMs) {
		b.dropRecord(rec)
		return nil
	}
	state.Shown, state.Changed = true, false
	rec.Due, rec.Revision, rec.Body = atMillis(state.FinalMs), rec.Revision+1, mustMarshal(state)
	b.setRecord(rec)
	return nil
}
