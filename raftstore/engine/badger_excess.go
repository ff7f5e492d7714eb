package engine

import (
	"slices"

	"github.com/locuskv/locus/internal/ids"
)

// Crowded is an engine that can keep only so many versions of one key.
type Crowded interface {
	// ExcessVersions returns the sequence that the discard sequence should reach, so that no key has more than a
	// multiple of the usual limit on its versions; 0 if none has.
	ExcessVersions(multiple int) ids.Seq
}

var _ Crowded = (*Badger)(nil)

// ExcessVersions implements Crowded, for a limit of Tuning.KeyBytes. It samples the tables in which versions pile up: those
// of level 0, and those that one key has stretched beyond the usual size.
func (b *Badger) ExcessVersions(multiple int) (upTo ids.Seq) {
	const samplesInLimit = 128
	t := b.tables.tuning
	for _, versions := range b.tables.pacer.tree.SampleVersions(t.KeyBytes/samplesInLimit, 2*t.TableBytes) {
		if excess := len(versions) - multiple*samplesInLimit; excess > 0 {
			slices.Sort(versions)
			upTo = max(upTo, ids.Seq(versions[excess]))
		}
	}
	return upTo
}
