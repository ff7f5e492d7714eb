package coverage

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/topology"
)

// Report has the spans of a store's settled replicas. It is never changed.
type Report struct {
	Coverage []*locuspb.Coverage
	Digest   []byte
}

// digestLen is the length of Report.Digest in bytes.
const digestLen = 16

// NewReport returns the report of a store whose settled replicas have these descriptors. It reorders them.
func NewReport(settled []*topology.Descriptor) *Report {
	slices.SortFunc(settled, func(a, b *topology.Descriptor) int { return bytes.Compare(a.Span.Start, b.Span.Start) })
	r, byVoters := &Report{}, make(map[string]*locuspb.Coverage)
	for _, d := range settled {
		var voters []uint64
		for _, v := range d.Voters() {
			voters = append(voters, uint64(v.Store))
		}
		slices.Sort(voters)
		name := fmt.Sprint(voters)
		c := byVoters[name]
		if c == nil {
			c = &locuspb.Coverage{Voters: voters}
			byVoters[name], r.Coverage = c, append(r.Coverage, c)
		}
		if n := len(c.Spans); n > 0 && bytes.Equal(c.Spans[n-1].End, d.Span.Start) {
			c.Spans[n-1].End = d.Span.End
		} else {
			c.Spans = append(c.Spans, api.SpanToProto(d.Span))
		}
	}
	encoded, _ := proto.Marshal(&locuspb.StoreClockResponse{Coverage: r.Coverage}) // the message has no field that can fail
	sum := sha256.Sum256(encoded)
	r.Digest = sum[:digestLen]
	return r
}
