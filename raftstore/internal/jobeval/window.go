package jobeval

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// Windows is the part of raftstore.Windows that runs on the sequencer.
type Windows interface {
	Merge(state, part *locuspb.WindowPart)
	Result(state *locuspb.WindowPart) []byte
}

// Part is what a step sends to one window: the aggregate of a range's puts for one group and window of time. From is a
// key of the range, under which the part may be kept until it is delivered.
//
// Rule V1: Parts are merged exactly once and a merge never fails.
// A step produces one accumulator per group and window, and sends accumulators for neighbouring result keys in one
// message, to the first of these keys. The sender does not know where the receiver's range ends. The receiving range
// merges the parts that belong to it, and in the same entry writes a receipt with the number that remain. The entry
// that removes the message sends the remainder again.
//
//	range of the puts: [frontier, parts] -- Deliver --> range of the result: [windows, receipt]
//
// A window's result is an error if its accumulator exceeds 256 KiB, or if a single put needs more than 2 MiB for the
// accumulators of all its windows. A large put starts a new step, so that other windows are unaffected
// (server/events/window.go: mayFill).
//
// Without it: the response to a delivery is lost, and its puts are counted twice. Or a part that cannot be merged is
// never delivered, and holds back the watermark of all windows.
//
// Tests: TestV1APartIsMergedOnce, TestV1PartsThatAreLeftAreSentOnce, TestV1PartsThatAreTooLargeAreRefused,
// TestV1ManyGroups, TestV1LargePuts.
type Part struct {
	From, To []byte
	*locuspb.WindowPart
}

const (
	// MaxWindowBytes bounds the accumulator of a part or a window, and MaxPartsBytes what the parts of one step take (Part.Size).
	MaxWindowBytes = 256 << 10
	MaxPartsBytes  = keys.MaxWriteBytes
	// MaxMessageParts and maxMessagePartsBytes bound the parts of one message, unless it has only one. The receiver merges them
	// in one turn of its sequencer.
	MaxMessageParts      = 128
	maxMessagePartsBytes = 64 << 10
	// correctionPause is the least time between two results of a window.
	correctionPause = time.Second
)

// Size returns about how much the part adds to an entry.
func (p *Part) Size() int { return len(p.From) + len(p.To) + p.SizeVT() + 2*keys.WriteOverhead }

// sendParts sends the parts of a step. Their puts are above a timestamp.
func (e Eval) sendParts(parts []Part, after hlc.Timestamp) error {
	if len(parts) == 0 {
		return nil
	}
	size := 0
	for i := range parts {
		if size += parts[i].Size(); size > MaxPartsBytes || parts[i].Size() > keys.MaxValueLen || !e.Span.Contains(parts[i].From) {
			return &api.InternalError{Reason: "the parts of a window job are too large, or belong to another range"}
		}
	}
	if err := e.RoomFor(); err != nil {
		return err
	}
	if err := e.RoomOnDisk(parts[0].From); err != nil {
		return err
	}
	if err := e.RoomForParts(parts[0].Job); err != nil {
		return err
	}
	parts = slices.SortedStableFunc(slices.Values(parts), func(x, y Part) int { return bytes.Compare(x.To, y.To) })
	for len(parts) > 0 {
		from, size := parts[0].From, 0
		var together []*locuspb.WindowPart
		for _, p := range parts[:min(len(parts), MaxMessageParts)] {
			if size += p.Size(); size > maxMessagePartsBytes && len(together) > 0 {
				break
			}
			p.After, p.Key = uint64(after), p.To
			together = append(together, p.WindowPart)
		}
		e.postParts(from, together)
		parts = parts[len(together):]
	}
	return nil
}

// postParts writes a message with parts, which are in the order of their keys.
func (e Eval) postParts(from []byte, parts []*locuspb.WindowPart) {
	e.Emit(Effects{Sent: []*locuspb.Message{{Key: parts[0].Key, Parts: parts}}}, from, Cause{})
}

// PostPartsLeft sends the last parts of a message anew. If they are most of it, they may be for many ranges. They then go in two
// messages, so that they don't have to visit these one after another.
func (e Eval) PostPartsLeft(from []byte, m *locuspb.Message, left int) error {
	if left >= len(m.Parts) {
		return e.Fail(fmt.Errorf("raftstore: %d of the %d parts of message %x are said to be left", left, len(m.Parts), m.Id))
	}
	merged, each := len(m.Parts)-left, left
	if left > merged {
		each = (left + 1) / 2
	}
	for parts := range slices.Chunk(m.Parts[merged:], each) {
		e.postParts(from, parts)
	}
	return nil
}

func decodeWindow(rec *keyrecord.Record) (*locuspb.WindowPart, error) {
	w := &locuspb.WindowPart{}
	if err := w.UnmarshalVT(rec.Body); err != nil {
		return nil, fmt.Errorf("raftstore: window of job %q: %w", rec.ID, err)
	}
	return w, nil
}

// atMillis returns the first timestamp of a Unix time, and at least 1: a record that is due at 0 is never due.
func atMillis(ms int64) hlc.Timestamp { return max(1, hlc.Timestamp(0).AddMillis(ms)) }

// MergeParts merges the parts of a message to a key into their windows, as far as these are in the range and the entry has room.
// It merges at least the first, and returns how many are left.
func (e Eval) MergeParts(key []byte, parts []*locuspb.WindowPart) (left int, err error) {
	if e.Windows == nil {
		return 0, &api.UnavailableError{Reason: "this store does not support window jobs"}
	}
	for i, part := range parts {
		if i > 0 {
			if key = part.Key; e.Full() || !e.Span.Contains(key) {
				return len(parts) - i, nil
			}
		}
		if err := e.mergePart(key, part); err != nil {
			return 0, err
		}
	}
	return 0, nil
}

func (e Eval) mergePart(key []byte, part *locuspb.WindowPart) error {
	if !e.Span.Contains(key) {
		invariant.Fail("V1: a part for the window %q is merged in the range %s", key, e.Span)
	}
	state := part
	rec, err := e.Record(keyrecord.Window, key, state.Job)
	if rec != nil {
		state, err = decodeWindow(rec)
	}
	switch {
	case err != nil:
		return e.Fail(err)
	case rec == nil:
		state = proto.CloneOf(state)
		state.After, state.Key = 0, nil
		rec = &keyrecord.Record{Kind: keyrecord.Window, Key: key, ID: state.Job, Revision: 1, Due: atMillis(state.EndMs)}
	default:
		e.Windows.Merge(state, part)
	}
	// NB: the revision rises only with the due time. If each merge raised it, parts that keep arriving would keep the result
	// from being put.
	if state.Shown && !state.Changed {
		rec.Due, rec.Revision = min(rec.Due, e.TS.Add(correctionPause)), rec.Revision+1
	}
	state.Changed = true
	rec.Body = storefmt.MustMarshal(state)
	e.SetRecord(rec)
	return nil
}

// Awaited returns the job of a window that is due, and the watermark that ShowWindow needs for it.
func Awaited(window *keyrecord.Record) (job []byte, watermark hlc.Timestamp, err error) {
	state, err := decodeWindow(window)
	if err != nil {
		return nil, 0, err
	}
	if state.Changed {
		return state.Job, atMillis(state.EndMs), nil
	}
	return state.Job, atMillis(state.FinalMs), nil
}

// ShowWindow puts the result of a window, and deletes the window if no part can arrive any more. REQUIRES: the job has
// ended, or watermark is at least what Awaited returns.
//
// Rule V4: A window is kept until no put can affect it.
// A result is written when the job's watermark passes the window's end, because every earlier put has been merged by
// then. Later parts correct it, at most once a second. The window is deleted when the watermark passes its end plus the
// allowed lateness.
//
// A put that commits from that time onwards is counted as late and produces no part. Because this depends only on the
// commit timestamp, no part can arrive after the deletion. If the job has ended, parts may be missing, so its windows
// are deleted when they are due, without a result.
//
// Without it: a late put finds no window, creates it again, and overwrites the result.
//
// Tests: TestV4LatePartsCorrectTheResult, TestV4WindowsEndWithTheirJob, TestV4ALatePutMakesNoPart; simulation.
func (e Eval) ShowWindow(rec *keyrecord.Record, watermark hlc.Timestamp, ended bool) error {
	state, err := decodeWindow(rec)
	if err != nil {
		return e.Fail(err)
	}
	if state.Changed && !ended {
		if err := e.MayBypass(rec.Key); err != nil {
			return err
		}
		if err := e.MayWrite(rec.Key); err != nil {
			return err
		}
		result := entry.DataWrite{Key: rec.Key, Value: e.Windows.Result(state)}
		e.Emit(Effects{Writes: []entry.DataWrite{result}}, rec.Key, Cause{})
	}
	if ended || watermark >= atMillis(state.FinalMs) {
		e.DropRecord(rec)
		return nil
	}
	state.Shown, state.Changed = true, false
	rec.Due = atMillis(state.FinalMs)
	rec.Revision = rec.Revision + 1
	rec.Body = storefmt.MustMarshal(state)
	e.SetRecord(rec)
	return nil
}
