package pipeline

import (
	"context"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/server/shuffle"
	"github.com/locuskv/locus/udf/operators"
)

// planJoins reads the joined sources, and decides by their sizes which joins are shuffled. A join is broadcast if its
// table fits beside the others since the last shuffled join, because one stage uses all of these.
func (r *Run) planJoins(ctx context.Context, to Sink) error {
	if r.planned {
		return nil
	}
	var shuffled uint32
	var size uint64
	for i, s := range r.joined {
		if err := r.complete(ctx, s, to); err != nil {
			return err
		}
		for _, o := range s.outputs {
			size += operators.TableSize(o.Rows, o.Bytes)
		}
		if size > r.o.BroadcastBytes {
			shuffled, size = shuffled|1<<i, 0
		}
	}
	r.shuffleJoins(shuffled)
	return nil
}

// shuffleJoins divides the scan at each join whose bit is set. r.scan stays the last of these stages, because later
// stages refer to it. REQUIRES: the joins are not planned yet.
func (r *Run) shuffleJoins(shuffled uint32) {
	r.planned, r.scan.shuffled = true, shuffled
	for i, side := range r.joined {
		if shuffled&(1<<i) == 0 {
			continue
		}
		before := *r.scan
		before.inputs, before.next = r.joined[before.join:i], side
		r.stages, r.scans = append(r.stages, &before), slices.Insert(r.scans, len(r.scans)-1, &before)
		*r.scan = stage{kind: locuspb.Stage_STAGE_MERGE, join: uint32(i), inputs: r.joined[i:], shuffled: shuffled, probes: &before}
	}
}

// kinds returns the union of the kinds of a side's outputs.
func (s *stage) kinds() (all operators.Kinds) {
	for _, o := range s.outputs {
		if all == nil {
			all = make(operators.Kinds, len(o.Kinds))
		}
		for i := range min(len(all), len(o.Kinds)) {
			all[i] |= o.Kinds[i]
		}
	}
	return all
}

// joins reports whether the part belongs to a stage that does the pipeline's joins, if it has any.
func (p *work) joins() bool {
	s := p.part.Stage
	return s == locuspb.Stage_STAGE_SCAN || s == locuspb.Stage_STAGE_PROBE || s == locuspb.Stage_STAGE_MERGE
}

// endsJoins reports whether the part belongs to the last such stage, which filters the records and groups or projects them.
func (p *work) endsJoins() bool {
	_, end := p.broadcast()
	return p.joins() && end == len(p.part.Pipeline.Joins)
}

// broadcast returns the joins [first, end) that the part does with tables.
func (p *work) broadcast() (first, end int) {
	joins := len(p.part.Pipeline.Joins)
	if p.part.Stage == locuspb.Stage_STAGE_MERGE {
		first = min(int(p.part.Join)+1, joins)
	}
	for end = first; end < joins && p.part.Shuffled&(1<<end) == 0; {
		end++
	}
	return first, end
}

// side returns the part's inputs that belong to a join.
func (p *work) side(join int) []*locuspb.Output {
	return slices.DeleteFunc(slices.Clone(p.part.Inputs), func(o *locuspb.Output) bool { return int(o.Join) != join })
}

// joinedTables returns the tables of the part's segment. The first part on this node that needs them fetches them.
func (p *work) joinedTables(ctx context.Context) (_ []*operators.Table, release func(), _ error) {
	first, end := p.broadcast()
	rows := make([]uint64, end)
	sizes := make([]uint64, end)
	total := uint64(0)
	for i := first; i < end; i++ {
		for _, o := range p.side(i) {
			rows[i], sizes[i] = rows[i]+o.Rows, sizes[i]+o.Bytes
		}
		total += operators.TableSize(rows[i], sizes[i])
	}
	newTable := p.compiled.NewSideTable
	if p.part.Stage == locuspb.Stage_STAGE_SCAN {
		newTable = p.compiled.NewTable
	}
	id := tablesID{p.part.Run, p.part.Stage, p.part.Join, p.part.Shuffled}
	return p.tables.acquire(ctx, id, total, func() ([]*operators.Table, error) {
		list := make([]*operators.Table, end)
		for i := first; i < end; i++ {
			list[i] = newTable(i, rows[i], sizes[i])
			side := shuffle.NewReader(ctx, p.inputs(p.side(i)), keys.Span{})
			for side.Next() {
				list[i].Add(side.Key(), side.Value())
			}
			if err := side.Err(); err != nil {
				return nil, err
			}
		}
		return list, nil
	})
}

// merge joins a piece of the probes with the same piece of a shuffled join's side. The two readers take a quarter of the
// part's memory, the groups and the partners of one key another quarter, and the sorter the rest (rule H4).
func (p *work) merge(ctx context.Context, segment operators.Segment) error {
	span, join := api.SpanFromProto(p.part.Span), int(p.part.Join)
	probes, err := p.outputs.NewMerger(ctx, p.inputs(p.part.Probes), span, shuffle.ReaderMemory)
	if err != nil {
		return err
	}
	defer probes.Close()
	side, err := p.outputs.NewMerger(ctx, p.inputs(p.side(join)), span, shuffle.ReaderMemory)
	if err != nil {
		return err
	}
	defer side.Close()
	from := func(key []byte) operators.Rows { return side.From(ctx, key) }
	p.output.Summary, err = p.compiled.NewMerge(join, from, segment, p.groupBytes, p.emit).Run(ctx, probes.From(ctx, span.Start))
	return err
}
