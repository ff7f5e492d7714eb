package storesim

import (
	"cmp"
	"fmt"
	"time"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
)

// sweptWithin bounds how long an expired record stays after the faults. It may wait for a second per KiB of its range.
const sweptWithin = 30 * time.Minute

// awaitSweeps checks that all replicas delete the records that have expired by now (rule C10).
func (r *run) awaitSweeps() error {
	c, w := r.c, r.c.W
	now := hlc.FromTime(epoch.Add(w.Now()))
	swept := every(w, time.Second, func() bool { return r.checkSwept(now) == nil && r.caughtUp() })
	w.RunUntil(w.Now()+sweptWithin, func() bool { return c.Violation != nil || swept() })
	return cmp.Or(c.Violation, r.checkSwept(now))
}

// checkSwept returns an error if a replica stores a record that has expired at a timestamp.
func (r *run) checkSwept(at hlc.Timestamp) error {
	for _, d := range r.c.Descriptors() {
		for _, rep := range d.Replicas {
			if n := r.c.node(rep.Store); n.Up() {
				if err := n.checkSwept(d.Span, at); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (n *Node) checkSwept(span keys.Span, at hlc.Timestamp) error {
	from := keys.Span{Start: append([]byte{'d'}, span.Start...), End: []byte{'d' + 1}}
	it := n.eng.NewIterator(engine.IterOptions{Span: from, Seq: n.eng.MaxSeq()})
	defer it.Close()
	for ; it.Valid() && span.Contains(it.Key()[1:]); it.Next() {
		v, err := engine.ParseValue(it.Value())
		if err != nil {
			return err
		}
		if v.Expired(at) {
			return fmt.Errorf("C10: %s still has %q, which expired at %s", n.ID, it.Key()[1:], v.Expires)
		}
	}
	return it.Err()
}
