package storesim

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/raftstore/storesim/internal/sim"
)

// executor runs a store's steps as events of the simulation.
type executor struct {
	n    *Node
	proc *sim.Process
}

var _ raftstore.Timer = executor{}

var kindNames = [...]string{"raft", "eval", "read", "log", "apply", "disk", "call", "readcall"}

func (e executor) NewQueue(kind raftstore.QueueKind) raftstore.Queue {
	return e.proc.NewQueue(kindNames[kind])
}

func (e executor) Go(kind raftstore.QueueKind, step func()) {
	e.proc.After(e.proc.Delay(kindNames[kind]), kindNames[kind], step)
}

// Yield sometimes suspends the calling step.
func (e executor) Yield() {
	if e.n.c.W.Chance(0.2) {
		e.proc.Yield()
	}
}

// Elapsed is the clock that measures function calls. They take no simulated time, so it sometimes adds up to a second.
func (e executor) Elapsed() time.Duration {
	if e.n.c.W.Chance(0.05) {
		e.n.computed += e.n.c.W.Between(0, time.Second)
	}
	return e.n.clock.Monotonic() + e.n.computed
}

func (e executor) After(d time.Duration, step func()) { e.proc.After(d, "timer", step) }

type transport struct{ n *Node }

// Send sends each message separately, so that messages can overtake each other. Receivers only read the shared
// envelope, except for the Raft message in it, which each receiver decodes for itself.
func (t *transport) Send(to ids.StoreID, envs []*locuspb.RaftEnvelope) {
	from := t.n.ID
	for i := range envs {
		one := envs[i : i+1 : i+1]
		t.n.c.carry(from, to, "raft message", func(n *Node) { n.Store.HandleRaft(from, one) })
	}
}

func (t *transport) SendSnapshot(to ids.StoreID, h *locuspb.SnapshotHeader, r raftstore.SnapshotReader, done func(error)) {
	n, proc := t.n, t.n.proc
	finish := func(err error) {
		proc.After(0, "snapshot report", func() { done(err) })
	}
	d, ok := n.c.latency(n.ID, to)
	proc.After(d, "snapshot stream", func() {
		defer r.Close()
		target := n.c.node(to)
		if !ok || to == n.c.stranded || target == nil || !target.Up() || target.proc.Paused() {
			finish(fmt.Errorf("store %s can't be reached", to))
			return
		}
		err := stream(target.Store, proto.Clone(h).(*locuspb.SnapshotHeader), r)
		if err == nil && n.c.W.Chance(n.c.Faults.DamagedSnapshot) {
			target.damageSnapshot(h.Id)
		}
		finish(err)
	})
}

func stream(s *raftstore.Store, h *locuspb.SnapshotHeader, r raftstore.SnapshotReader) error {
	sink, err := s.BeginSnapshot(h)
	if err != nil {
		return err
	}
	for {
		chunk, err := r.Next()
		if err == io.EOF {
			return sink.Finish()
		}
		if err == nil {
			err = sink.Write(chunk)
		}
		if err != nil {
			sink.Abort()
			return err
		}
	}
}

// peek is the name of a function that only reads. It returns what a get of its key would return.
const peek = "peek"

func peekAt(key []byte, tx raftstore.Tx) (*locuspb.CallResponse, error) {
	value, found, err := tx.Get(key)
	if err != nil {
		return nil, err
	}
	g := &locuspb.GetResponse{}
	err = tx.Scan(keys.KeySpan(key), 0, func(batch []byte) bool {
		for r := packed.NewReader(batch); r.Next(); {
			g = &locuspb.GetResponse{Found: true, Value: bytes.Clone(r.Value()), Timestamp: uint64(r.Timestamp()), Expires: uint64(r.Expires())}
		}
		return true
	})
	if err != nil {
		return nil, err
	}
	if g.Found != found || !bytes.Equal(g.Value, value) {
		return nil, &api.InternalError{Reason: fmt.Sprintf("a get finds %q, a scan %q", value, g.Value)}
	}
	result, err := proto.Marshal(g)
	out := &locuspb.CallResponse{Result: result}
	// A command refuses the empty key, which is not in its group. A call that was executed as a read refuses any write,
	// with another error.
	if errors.Is(tx.Put(nil, nil, 0), api.ErrNotOneGroup) {
		out.Fuel = sequenced
	}
	return out, err
}

// sequenced is the fuel that a peek reports if it ran as a command, as retries do. It then has its place among the
// other commands of its entry, and did not see those behind it, although all of them have the entry's timestamp.
const sequenced = 1

func peekRequest(key []byte) *locuspb.Request {
	return &locuspb.Request{Op: &locuspb.Request_Call{Call: &locuspb.CallRequest{Function: peek, Key: key, ReadOnly: true}}}
}

// gotten is the result of a get or a peek.
func gotten(resp *locuspb.Response) *locuspb.GetResponse {
	call := resp.GetCall()
	if call == nil {
		return resp.GetGet()
	}
	g := new(locuspb.GetResponse)
	if err := proto.Unmarshal(call.Result, g); err != nil {
		panic(err) // peekAt has encoded it
	}
	return g
}

// counter evaluates the functions of the simulation: peek, and one that adds 1 to a number and returns the sum.
type counter struct{}

func (counter) Evaluate(call *locuspb.CallRequest, tx raftstore.Tx) (*locuspb.CallResponse, error) {
	if call.Function == peek {
		return peekAt(call.Key, tx)
	}
	if call.Function == noteChange || call.Function == noteText || call.Function == noteRun {
		return &locuspb.CallResponse{}, note(call, tx)
	}
	if call.Function == moveMoney {
		return &locuspb.CallResponse{}, move(call, tx)
	}
	if call.Function == appendNumber {
		appendTo(call, tx)
		return &locuspb.CallResponse{}, nil
	}
	if call.Function == addTally {
		return &locuspb.CallResponse{}, addToTallies(call, tx)
	}
	raw, found, err := tx.Get(call.Key)
	if err != nil {
		return nil, err
	}
	var v uint64
	if found {
		v = binary.BigEndian.Uint64(raw)
	}
	if call.Function == post {
		if err := sendPost(call, tx); err != nil {
			return nil, err
		}
	} else if len(call.Argument) > 0 { // makes the proposal larger
		if err := tx.Put(append(call.Key[:len(call.Key):len(call.Key)], "-ballast"...), call.Argument, 0); err != nil {
			return nil, err
		}
	}
	sum := binary.BigEndian.AppendUint64(nil, v+1)
	if err := tx.Put(call.Key, sum, 0); err != nil {
		return nil, err
	}
	return &locuspb.CallResponse{Result: sum}, nil
}
