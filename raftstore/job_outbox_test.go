package raftstore

import (
	"bytes"
	"testing"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// outboxWalks is an engine that counts the iterators over messages.
type outboxWalks struct {
	engine.Engine
	count int
}

func (e *outboxWalks) NewIterator(o engine.IterOptions) engine.Iterator {
	if bytes.HasPrefix(o.Span.Start, storefmt.RecordKey([]byte{byte(keyrecord.Outbox)})) {
		e.count++
	}
	return e.Engine.NewIterator(o)
}

func (w *windowTest) undelivered() (at hlc.Timestamp) {
	n := w.leaseholder(testRange)
	n.Progress(testRange, []byte("job"), followedSpan, n.clock.Now(), func(p Progress, err error) { at = p.Undelivered; w.must(err) })
	w.settle()
	return at
}

// An iterator walks over every message that was delivered within the last hour. With one for each watermark, a window job would
// leave no worker for other reads.
func TestDeliveredMessagesCostNothing(t *testing.T) {
	walks := &outboxWalks{}
	w := newWindowTest(t, func(o *Options) { walks.Engine, o.Engine = o.Engine, walks })
	w.sendPart("1")
	w.tick(10)
	walks.count = 0
	n := w.leaseholder(testRange)
	at, err := n.replica(testRange).undeliveredParts(n.engine.MaxSeq(), []byte("job"), w.info(testRange, n.id).Descriptor.Span)
	w.must(err)
	next, err := n.replica(testRange).undelivered(key("k"), key("z"))
	w.must(err)
	if at != hlc.Max || len(next.Messages) > 0 {
		t.Errorf("the part is delivered, but the watermark is %s, and %d messages wait", at, len(next.Messages))
	}
	if walks.count > 0 {
		t.Errorf("deliveries and watermarks have walked over the messages %d times", walks.count)
	}
}

// A split begins the index anew, as a new lease does.
func TestTheOutboxHasMessagesFromBeforeItsBeginning(t *testing.T) {
	w := newWindowTest(t)
	w.watchCarry = func(_ *locuspb.Request, done func(*locuspb.Response)) bool {
		done(&locuspb.Response{Error: api.ToProto(&api.UnavailableError{})})
		return true
	}
	put := w.sendPart("1")
	w.split(testRange, "x", 21)
	if at := w.undelivered(); at >= put {
		t.Errorf("the put at %s is on its way, but up to %s all is said to be delivered", put, at)
	}
}
