package pipeline

import (
	"testing"

	"github.com/locuskv/locus/internal/testutil/mutation"
)

func mutationFaults() (faults []mutation.Fault) {
	for _, m := range []struct{ name, file, old, new, test string }{
		{"H1 both outputs are read", "stage.go", ".Overlaps(input) })", ".Overlaps(input) && false })", "TestH1"},
		{"H1 a part claims its whole span", "worker.go", "req.Span\n\tif len(read.Resume) > 0", "req.Span\n\tif false", "TestStoresDie"},
		{"H3 a lost output is skipped", "../shuffle/merge.go", "return nil, 0, &LostError{Store: ids.StoreID(o.Store), Reason: resp.Lost}", "return nil, 0, nil", "TestStoresDie"},
		{"H3 a loss repeats all work", "run.go", "ids.StoreID(o.Store) == store && ", "", "TestH3"},
		{"H3 rows begin again after the first", "rows.go", "&lost) && passed > before", "&lost) && passed < before", "TestRowsThatArrived"},
		{"H3 rows that have arrived count as lost", "rows.go", "o.Rows, o.Samples = 0, nil", "o.Samples = nil", "TestRowsThatArrived"},
		{"H3 pieces of an order are kept although its rows are made again", "run.go", "\t\tr.compact.outputs = nil\n", "", "TestH3AnOrderKeeps"},
		{"H3 outputs count as lost if one node can't reach them", "run.go", "has[o.Id] = true", "has[o.Id] = false", "TestOneBrokenLink"},
		{"H3 merged rows keep their positions although records are read again", "run.go", "\t\t\tmerge.outputs = nil\n", "\t\t\t_ = merge\n", "TestH3Positions"},
		{"H3 a new coordinator repeats a shuffled join", "run.go", "r.shuffleJoins(o.Shuffled)", "_ = o", "TestH3AShuffledJoinIsAdopted"},
		{"H6 a second row with a key is overlooked", "rows.go", "f.more && bytes.Equal(row.Key, f.reader.Key())", "f.more && size == 0 && bytes.Equal(row.Key, f.reader.Key())", "TestH6"},
		{"groups are cut to the top before they are merged", "worker.go", "if result && def.Top > 0", "if def.Top > 0", "TestStoresDie"},
		{"the top is taken of each piece", "parts.go", "s.kind != locuspb.Stage_STAGE_TOP", "true", "TestStoresDie"},
		{"the outputs of a failed part stay", "../shuffle/sorter.go", "\tdeleteAll(s.runs)\n\ts.open", "\ts.open", "TestH4Disk"},
	} {
		pkg := "."
		if m.test == "TestH4Disk" {
			pkg = "../shuffle"
		}
		edits := []mutation.Edit{{File: m.file, Old: m.old, New: m.new}}
		faults = append(faults, mutation.Fault{Name: m.name, Edits: edits, Package: pkg, Test: m.test})
	}
	return faults
}

// TestMutationsMatchSource checks only that the source has the text which each mutation replaces.
func TestMutationsMatchSource(t *testing.T) {
	for _, f := range mutationFaults() {
		t.Run(f.Name, func(t *testing.T) { mutation.Apply(t, f.Edits...) })
	}
}
