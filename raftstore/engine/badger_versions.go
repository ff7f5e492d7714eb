package engine

import (
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// Versions implements Engine. It leaves out the tables that have no version above after.
func (b *Badger) Versions(span keys.Span, after, upTo ids.Seq, f func(Record) bool) error {
	if err := b.readable(after); err != nil {
		return err
	}
	it := b.newIterator(IterOptions{Span: span, Seq: max(after, upTo), Since: after, Tombstones: true})
	defer it.Close()
	for it.valid && f(it.record) {
		it.step() // unlike Next, this keeps the older versions of the key
		it.findVisible()
	}
	return it.err
}
