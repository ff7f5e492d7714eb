package feed

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// causeIndex finds the causes of the writes of one entry (rule Y6).
type causeIndex struct {
	all   *locuspb.Cause
	byKey map[uint64]*locuspb.Cause
}

// causesIn returns an entry's record of causes; nil if it has none.
func causesIn(e *entry.Batch) []byte {
	for _, w := range e.Local {
		if len(w.Suffix) == 1 && w.Suffix[0] == storefmt.SuffixCauses {
			return w.Value
		}
	}
	return nil
}

// causesAt reads the causes of the entry that a range has applied at a sequence.
func causesAt(e engine.Engine, id ids.RangeID, seq ids.Seq) (causeIndex, error) {
	record, version, _, err := e.Get(storefmt.LocalKey(id, storefmt.SuffixCauses), seq)
	if err != nil || version != seq {
		return causeIndex{}, err
	}
	return decodeCauses(record)
}

func decodeCauses(record []byte) (x causeIndex, err error) {
	if record == nil {
		return x, nil
	}
	var m locuspb.Causes
	if err := proto.Unmarshal(record, &m); err != nil {
		return x, fmt.Errorf("raftstore: causes of an entry: %w", err)
	}
	x.byKey = make(map[uint64]*locuspb.Cause)
	for _, c := range m.Causes {
		if len(c.Keys) == 0 {
			x.all = c
		}
		for _, k := range c.Keys {
			x.byKey[k] = c
		}
	}
	return x, nil
}

// explain adds its cause to a change, which may be nil.
func (x causeIndex) explain(c *locuspb.Change) {
	found := x.all
	if c != nil && len(x.byKey) > 0 {
		found = x.byKey[storefmt.CauseHash(c.Key)]
	}
	if c != nil && found != nil {
		c.Job, c.Depth = found.Job, found.Depth
	}
}
