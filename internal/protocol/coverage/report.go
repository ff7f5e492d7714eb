package coverage

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// Report has the spans of a store's settled replicas. It is never changed.
type Report struct {
	Coverage []*locuspb.Coverage
	Digest   []byte
}

// digestLen is the length of Report.Digest in bytes.
const digestLen = 16

// Builder makes the reports of a store. A change costs the same however many ranges there are, and a report costs in
// proportion to its own size. The zero value has no ranges. It is not safe for concurrent use.
type Builder struct {
	settled  map[ids.RangeID]*topology.Descriptor
	byVoters map[string]*outline
	report   *Report // nil after a change
}

// outline has the spans of one set of voters. For each key, steps counts the spans that begin there, less those that
// end there. It has no zeros, so adjacent spans leave no trace of their boundary.
type outline struct {
	voters []uint64
	steps  map[string]int
}

// Put sets the descriptor of a settled replica. nil says that the range has none.
func (b *Builder) Put(id ids.RangeID, d *topology.Descriptor) {
	old := b.settled[id]
	if old == d {
		return
	}
	if b.settled == nil {
		b.settled, b.byVoters = make(map[ids.RangeID]*topology.Descriptor), make(map[string]*outline)
	}
	delete(b.settled, id)
	if old != nil {
		b.count(old, -1)
	}
	b.report = nil
	if d != nil {
		b.settled[id] = d
		b.count(d, 1)
	}
}

func (b *Builder) count(d *topology.Descriptor, by int) {
	var voters []uint64
	for _, v := range d.Voters() {
		voters = append(voters, uint64(v.Store))
	}
	slices.Sort(voters)
	name := fmt.Sprint(voters)
	if b.byVoters[name] == nil {
		b.byVoters[name] = &outline{voters: voters, steps: make(map[string]int)}
	}
	steps := b.byVoters[name].steps
	step := func(key []byte, by int) {
		if steps[string(key)] += by; steps[string(key)] == 0 {
			delete(steps, string(key))
		}
	}
	step(d.Span.Start, by)
	if d.Span.End != nil {
		step(d.Span.End, -by)
	}
	if len(steps) == 0 {
		delete(b.byVoters, name)
	}
}

func (o *outline) coverage() *locuspb.Coverage {
	c, depth := &locuspb.Coverage{Voters: o.voters}, 0
	var start []byte
	for _, key := range slices.Sorted(maps.Keys(o.steps)) {
		if depth == 0 {
			start = []byte(key)
		}
		if depth += o.steps[key]; depth == 0 {
			c.Spans = append(c.Spans, api.SpanToProto(keys.Span{Start: start, End: []byte(key)}))
		}
	}
	if depth > 0 {
		c.Spans = append(c.Spans, api.SpanToProto(keys.Span{Start: start}))
	}
	return c
}

// Report returns the report of the settled replicas.
func (b *Builder) Report() *Report {
	if b.report != nil {
		return b.report
	}
	r := &Report{}
	for _, name := range slices.Sorted(maps.Keys(b.byVoters)) {
		r.Coverage = append(r.Coverage, b.byVoters[name].coverage())
	}
	encoded, _ := proto.Marshal(&locuspb.StoreClockResponse{Coverage: r.Coverage}) // the message has no field that can fail
	sum := sha256.Sum256(encoded)
	r.Digest, b.report = sum[:digestLen], r
	return r
}
