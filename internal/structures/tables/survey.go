package tables

import (
	"bytes"
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/locuskv/locus/internal/text/rawjson"
)

// maxSurveyed bounds the unique values that a Survey remembers, in about 20 bytes each. It misses duplicates among the
// values beyond.
const maxSurveyed = 10_000_000

// Survey counts the stored records that would break a definition.
type Survey struct {
	Records int64
	// Broken are the records that break the schema or lack a required field.
	Broken Tally
	// Unindexed are the records that each index of the definition would refuse, in the order of the indexes. The first
	// record with a unique value does not count.
	Unindexed []Tally
	// Having counts, for each field of the schema, the records that have it.
	Having map[string]int64

	scope
	seed   maphash.Seed
	unique map[uint64]bool
}

// Tally counts records that have a fault.
type Tally struct {
	Records int64
	First   error // names the first record and its fault
}

func (t *Tally) add(r *Row, fault error) {
	if fault == nil {
		return
	}
	if t.Records == 0 {
		t.First = fmt.Errorf("%s: %w", FormatKey(r.key), fault)
	}
	t.Records++
}

// NewSurvey begins a survey for the schema, the required fields and the indexes of s.
func (t *Table) NewSurvey(s Spec) *Survey {
	return &Survey{
		Unindexed: make([]Tally, len(s.Indexes)),
		Having:    map[string]int64{},
		scope:     scope{Table: t, definition: &definition{spec: s}},
		seed:      maphash.MakeSeed(),
		unique:    map[uint64]bool{},
	}
}

// Add examines a record that was read from the table.
func (s *Survey) Add(r *Row) {
	s.Records++
	record := bytes.TrimSpace(r.JSON)

	fault := s.spec.Schema.Check(record, nil)
	if i := slices.IndexFunc(s.spec.Required, r.lacks); i >= 0 {
		fault = fmt.Errorf("the field %q is missing", s.spec.Required[i])
	}
	s.Broken.add(r, fault)

	if s.spec.Schema != nil {
		for name := range rawjson.Members(record) {
			if c := s.spec.Schema.Column(string(name)); c != nil {
				s.Having[c.Name]++
			}
		}
	}
	for i, x := range s.spec.Indexes {
		s.Unindexed[i].add(r, s.addEntries(r, x))
	}
}

// addEntries returns the reason why an index would refuse a record.
func (s *Survey) addEntries(r *Row, x Index) error {
	all, err := s.indexValues(r, &x)
	for _, values := range all {
		if n := len(values) + len(r.key); n > maxKeyBytes {
			return fmt.Errorf("its entry has %d bytes, and the limit is %d", n, maxKeyBytes)
		}
		if !x.Unique {
			continue
		}

		hash := maphash.String(s.seed, x.Name+"\x00"+string(values))
		if s.unique[hash] {
			return fmt.Errorf("an earlier record also has %s", FormatKey(values))
		}
		if len(s.unique) < maxSurveyed {
			s.unique[hash] = true
		}
	}
	return err
}
