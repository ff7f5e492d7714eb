package importcmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/files/dump"
	"github.com/locuskv/locus/cmd/locus/internal/files/importer"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/admin/tableclient"
)

// counts counts the records that an import replaced and left out. The bulk writer calls its methods from goroutines of
// its own.
type counts struct {
	template importer.Template

	mu                       sync.Mutex
	files                    []fileStart
	ownReplaced, oldReplaced tally
	ownRefused, oldRefused   tally
	// conflicting counts records that were left out because their key belongs to a record with other key parts.
	conflicting tally
	// differing has the first few records of ownRefused and oldRefused that the nodes have refused.
	differing []tally
	unchanged int64 // records that were stored already
	expired   int64 // records of an export that were left out because they had expired
	// unfit counts the records of dumps that were left out because Locus can't store them.
	unfit int64
	lost  map[dump.Property]Lost
	// refusedBytes is the size of the keys and values that were left out.
	refusedBytes int64
}

// fileStart is a file and the number of its first record. Records are numbered from 1 over all files.
type fileStart struct {
	first uint64
	name  string
	// identity is set for a dump whose keys are made of its own ids.
	identity dump.Identity
}

// tally counts records, and describes the one with the lowest number.
type tally struct {
	n      int64
	number uint64
	key    string
	detail string
}

func (t *tally) add(number uint64, key []byte) (first bool) {
	t.n++
	if t.number != 0 && t.number < number {
		return false
	}
	t.number, t.key = number, output.Printable(key)
	return true
}

// begins registers a file whose first record follows the given number of records.
func (c *counts) begins(f *examined, records int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	start := fileStart{first: uint64(records) + 1, name: f.name}
	if f.dump != nil {
		start.identity = f.dump.Identity
	}
	c.files = append(c.files, start)
}

// name describes a record for a message: by its number in its file, and by the file if there are several.
func (c *counts) name(number uint64) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nameLocked(number)
}

// fileLocked returns the file of a record.
func (c *counts) fileLocked(number uint64) fileStart {
	in := fileStart{first: 1}
	for _, f := range c.files {
		if f.first <= number {
			in = f
		}
	}
	return in
}

func (c *counts) nameLocked(number uint64) string {
	in := c.fileLocked(number)
	text := fmt.Sprintf("record %d", number-in.first+1)
	if len(c.files) > 1 {
		text += " of " + in.name
	}
	if c.expired > 0 {
		text += " (expired ones not counted)"
	}
	if c.unfit > 0 {
		text += " (not counting those that can't be stored)"
	}
	return text
}

// isUnfit counts a record that was left out because it can't be stored, and returns how many there are.
func (c *counts) isUnfit() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unfit++
	return c.unfit
}

// hasLost counts the properties that a record of a dump is imported without.
func (c *counts) hasLost(properties []dump.Property, key []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range properties {
		if c.lost == nil {
			c.lost = map[dump.Property]Lost{}
		}
		lost := c.lost[p]
		lost.Records++
		if lost.Records == 1 {
			lost.First = output.Printable(key)
		}
		c.lost[p] = lost
	}
}

// conflict describes two records that have the same key although they differ in what it is made of, and says how to keep
// them apart. It returns "" for other records.
func (c *counts) conflict(r client.BulkRefused) string {
	c.mu.Lock()
	identity := c.fileLocked(r.Number).identity
	c.mu.Unlock()
	both, cure := "", ""
	switch {
	case len(identity) > 0:
		both, cure = identity.Conflict(r.Value, r.Found.Current.Value), "; with --json-keys their keys differ"
	case c.template.Ambiguous(r.Key):
		both = c.template.Conflict(r.Value, r.Found.Current.Value)
		cure = ", because of the '/'; put that field last in --key, or add a part such as seq"
	}
	if both == "" {
		return ""
	}
	return both + " both make the key " + output.Printable(r.Key) + cure
}

// hasExpired counts a record that was left out because it had expired.
func (c *counts) hasExpired() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expired++
}

// replaced is client.BulkEvents.Replaced.
func (c *counts) replaced(r client.BulkReplaced) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.Own {
		c.ownReplaced.add(r.Number, r.Key)
	} else {
		c.oldReplaced.add(r.Number, r.Key)
	}
}

// refused is client.BulkEvents.Refused: it returns whether to write the record all the same. It finds records whose
// keys are equal although their parts differ, such as dir "/a/" with name "b" and dir "/a" with name "/b". It compares
// with the record that is stored, so the import need not remember the records that it has written.
func (c *counts) refused(replace bool) func(client.BulkRefused) bool {
	return func(r client.BulkRefused) bool {
		conflicting := c.conflict(r)
		if conflicting == "" && replace {
			return true
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		stored := r.Found.Current
		keepsExpiry := r.Expires == 0 || stored.Expires.Time().Equal(r.Expires.Time())
		if keepsExpiry && tableclient.SameValue(stored.Value, r.Value) {
			c.unchanged++
			return false
		}
		if conflicting == "" && len(c.differing) < listedUnfit {
			c.differing = append(c.differing, tally{number: r.Number, key: output.Printable(r.Key)})
		}
		c.refusedBytes += int64(len(r.Key) + len(r.Value))
		switch {
		case conflicting != "":
			if c.conflicting.add(r.Number, r.Key) {
				c.conflicting.detail = conflicting
			}
		case r.Own:
			c.ownRefused.add(r.Number, r.Key)
		default:
			c.oldRefused.add(r.Number, r.Key)
		}
		return false
	}
}

// ImportedJSON is the result of an import.
type ImportedJSON struct {
	Records int64   `json:"records"` // records that were written, or were stored already
	Bytes   int64   `json:"bytes"`   // bytes of keys and values
	Seconds float64 `json:"seconds"`
	Rate    float64 `json:"records_per_second"`
	// Of the records that were written: how many replaced another one of the same import, and how many an earlier one.
	ReplacedOwn     int64  `json:"replaced_in_files"`
	ReplacedEarlier int64  `json:"replaced_earlier"`
	FirstOwn        string `json:"first_replaced_in_files,omitempty"`
	FirstEarlier    string `json:"first_replaced_earlier,omitempty"`
	// ReplacedUnknown counts records for which the nodes did not say whether they replaced another one.
	ReplacedUnknown int64 `json:"replaced_unknown"`
	// Unchanged counts those of Records that were stored already, with the same value.
	Unchanged int64 `json:"unchanged,omitempty"`
	// Refused counts records that were not written: because they need --replace, because their key belongs to a record
	// with other key parts, or because they are records of a dump that can't be stored.
	Refused int64 `json:"refused"`
	// Expired counts records of an export that were left out because they had expired.
	Expired int64 `json:"expired,omitempty"`
	// Lost counts the records of a dump that were imported without a property, such as the lease of etcd.
	Lost map[dump.Property]Lost `json:"lost,omitempty"`

	several bool     // files
	leftOut []string // names some of the refused records
	reasons []string
}

// Lost counts the records that had a property in their dump, and has the key of the first.
type Lost struct {
	Records int64  `json:"records"`
	First   string `json:"first"`
}

// sum returns the result of an import.
func (c *counts) sum(l *load, w *client.BulkWriter) *ImportedJSON {
	out := &ImportedJSON{Records: int64(w.Written()), ReplacedUnknown: int64(w.Untold()), several: len(l.files) > 1}
	c.mu.Lock()
	defer c.mu.Unlock()
	out.Records, out.Unchanged = out.Records+c.unchanged, c.unchanged
	slices.SortFunc(c.differing, func(a, b tally) int { return cmp.Compare(a.number, b.number) })
	for _, t := range c.differing {
		out.leftOut = append(out.leftOut, fmt.Sprintf("%s, key %s, is left out", c.nameLocked(t.number), t.key))
	}
	out.Bytes = l.bytes - c.refusedBytes
	out.Expired, out.Lost = c.expired, c.lost
	out.ReplacedOwn, out.FirstOwn = c.ownReplaced.n, c.ownReplaced.key
	out.ReplacedEarlier, out.FirstEarlier = c.oldReplaced.n, c.oldReplaced.key
	out.Refused = c.ownRefused.n + c.oldRefused.n + c.conflicting.n + c.unfit
	refusal := func(t *tally, format string) {
		if t.n > 0 {
			out.reasons = append(out.reasons, fmt.Sprintf(format, output.Quantity(t.n, "record"), c.nameLocked(t.number), t.key, t.detail))
		}
	}
	const cure = ", first %s, key %s%s; use a --key that keeps them apart, or --replace to overwrite"
	refusal(&c.ownRefused, "%s left out whose key a different record of "+out.file()+" has"+cure)
	refusal(&c.oldRefused, "%s left out whose key a different record had before"+cure)
	refusal(&c.conflicting, "%s left out whose key is that of another record with other fields, first %s: %[4]s")
	if c.unfit > 0 {
		reason := output.Quantity(c.unfit, "record") + " left out that can't be stored"
		if c.unfit > listedUnfit {
			reason += fmt.Sprintf(", of which the first %d are listed", listedUnfit)
		}
		out.reasons = append(out.reasons, reason)
	}
	return out
}

func (j *ImportedJSON) file() string {
	if j.several {
		return "these files"
	}
	return "this file"
}

// notes returns a line for each kind of replacement that happened.
func (j *ImportedJSON) notes() []string {
	notes := slices.Clone(j.leftOut)
	if j.Unchanged > 0 {
		notes = append(notes, output.Quantity(j.Unchanged, "record")+" stored already, and not written again")
	}
	if j.Expired > 0 {
		notes = append(notes, fmt.Sprintf("%s left out, because the time to live had expired", output.Quantity(j.Expired, "record")))
	}
	for _, p := range slices.Sorted(maps.Keys(j.Lost)) {
		notes = append(notes, fmt.Sprintf("%s had %s; first %s", output.Quantity(j.Lost[p].Records, "record"), p.Consequence(), j.Lost[p].First))
	}
	if j.ReplacedOwn > 0 {
		notes = append(notes, fmt.Sprintf("%s under %s: %s replaced others of %s, first %s", output.Quantity(j.Records, "record"),
			output.Quantity(j.Records-j.ReplacedOwn, "key"), output.Count(j.ReplacedOwn), j.file(), j.FirstOwn))
	}
	if j.ReplacedEarlier > 0 {
		what := "earlier ones"
		if j.ReplacedEarlier == 1 {
			what = "an earlier one"
		}
		notes = append(notes, fmt.Sprintf("%s replaced %s, first %s", output.Quantity(j.ReplacedEarlier, "record"), what, j.FirstEarlier))
	}
	if j.ReplacedUnknown > 0 {
		notes = append(notes, fmt.Sprintf("%s may have replaced others: the nodes run a release that does not report it, or the user may not read them", output.Quantity(j.ReplacedUnknown, "record")))
	}
	return notes
}

// refusal returns an error if records were left out.
func (j *ImportedJSON) refusal() error {
	if len(j.reasons) == 0 {
		return nil
	}
	return fmt.Errorf("%s", strings.Join(j.reasons, "; "))
}
