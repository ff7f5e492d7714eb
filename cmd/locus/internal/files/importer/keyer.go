package importer

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/locuskv/locus/internal/keys"
)

// Keyer makes the keys of records. It is not safe for concurrent use: "seq" counts in the order of the calls.
type Keyer struct {
	template Template
	counts   map[string]*int64 // counters, by the key parts before seq
	prefixes int
	buf      []byte
	// note receives notes about unusual keys, each kind once.
	note             func(string)
	cut, full, asked bool
}

// NewKeyer returns a keyer whose counters start at zero.
func NewKeyer(t Template) *Keyer {
	return &Keyer{template: t, counts: map[string]*int64{}, prefixes: MaxPrefixes, note: func(string) {}}
}

// Notes makes the keyer call f with notes about unusual keys: one line without its end, once for each kind.
func (k *Keyer) Notes(f func(string)) { k.note = f }

// Key returns the key of the next record. The caller owns it.
func (k *Keyer) Key(r Record) ([]byte, error) {
	if !k.asked {
		k.asked = true
		k.askSeq(r)
	}
	if r.table != nil && len(r.table.shared.unkeyed) > 0 {
		if err := k.checkTables(r.table); err != nil {
			return nil, err
		}
	}
	k.buf = k.buf[:0]
	for i := range k.template.parts {
		if i > 0 {
			k.buf = append(k.buf, '/')
		}
		if err := k.append(i, r); err != nil {
			return nil, fmt.Errorf("%s: %w", r.place(k.template.parts[i].field), err)
		}
	}
	return bytes.Clone(k.buf), nil
}

// checkTables checks that every record of a table, and of the tables that were examined with it, can have a key. It
// runs before the first of them gets one, so that none is written if one has to be refused.
func (k *Keyer) checkTables(first *table) error {
	tables := first.shared.unkeyed
	first.shared.unkeyed = nil
	for _, t := range tables {
		err := k.checkTable(t)
		if err != nil && t != first {
			err = fmt.Errorf("not imported because of %s: %w", t.file, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (k *Keyer) checkTable(t *table) error {
	for i := range k.template.parts {
		p := &k.template.parts[i]
		if p.count || t.before.records == 0 {
			continue
		}
		at, err := t.find(t.columnOf(p))
		if err != nil {
			return fmt.Errorf("record 1: %w", k.explain(i, Record{table: t}, err))
		}
		if r := t.columns[at].missing; r.Number > 0 {
			return fmt.Errorf("%s: %w", r.place(p.field), emptyField(p.field))
		}
		if c := &t.columns[at]; c.longestLen > keys.MaxKeyLen && (p.limit == 0 || p.limit > keys.MaxKeyLen) {
			return fmt.Errorf("%s: %w", c.longest.place(p.field), longKey(p.field, c.longestLen))
		}
	}
	return nil
}

// longKey returns the error about a field that alone is longer than a key.
func longKey(name string, bytes int) error {
	return fmt.Errorf("field %q has %d bytes, but the key size limit is %d; --key '%s:100' takes the first 100", name, bytes, keys.MaxKeyLen, Quote(name))
}

func emptyField(name string) error {
	return fmt.Errorf("field %q is empty and can't be part of a key", name)
}

// askSeq decides what "seq" means if the records have a field of that name. If it is the only part, it is the field:
// records that are numbered already need no new numbers. After other parts it counts, as it does in files without the
// field.
func (k *Keyer) askSeq(r Record) {
	i := k.template.counts()
	if i < 0 {
		return
	}
	if _, err := r.Field(seqField); err != nil {
		return
	}
	p := k.template.parts[i]
	if len(k.template.parts) == 1 && p.text == seqField {
		k.template.parts = []part{{text: p.text, field: p.field}}
		k.note(`the key is the field seq; "--key seq:4" counts the records instead`)
		return
	}
	k.note(fmt.Sprintf(`%s counts records; the field seq is written "seq", with the quotes`, p.text))
}

// append appends part i to the key.
func (k *Keyer) append(i int, r Record) error {
	p := &k.template.parts[i]
	if p.count {
		return k.count(p, r)
	}
	v, err := r.part(p)
	if err != nil {
		return k.explain(i, r, err)
	}
	if v == "" {
		return emptyField(p.field)
	}
	short := p.take(v)
	if p.limit != 0 && len(v) > p.limit && len(short) != p.limit && !k.cut {
		k.cut = true
		k.note(fmt.Sprintf("record %d: %s would cut a character of %q in two; keys take whole characters only", r.Number, p.text, v))
	}
	k.buf = append(k.buf, short...)
	return nil
}

// take returns the part of a field's text that goes into the key: whole characters, in at most limit bytes unless the
// first character is longer.
func (p *part) take(v string) string {
	if p.limit == 0 || len(v) <= p.limit {
		return v
	}
	end := p.limit
	for end > 0 && !utf8.RuneStart(v[end]) {
		end--
	}
	if end == 0 {
		_, end = utf8.DecodeRuneInString(v)
	}
	return v[:end]
}

// count appends the number of earlier records with the same key parts before seq.
func (k *Keyer) count(p *part, r Record) error {
	next := k.counts[string(k.buf)]
	if next == nil {
		if len(k.counts) == k.prefixes {
			return fmt.Errorf("seq counts under more than %d different prefixes; put seq after fewer parts", k.prefixes)
		}
		next = new(int64)
		k.counts[string(k.buf)] = next
	}
	n := *next
	*next++
	under := len(k.buf)
	var digits [maxSeqWidth]byte
	number := strconv.AppendInt(digits[:0], n, 10)
	for range p.limit - len(number) {
		k.buf = append(k.buf, '0')
	}
	k.buf = append(k.buf, number...)
	if len(number) > p.limit && !k.full {
		k.full = true
		where := ""
		if under > 0 {
			where = fmt.Sprintf(" under %q", k.buf[:under])
		}
		k.note(fmt.Sprintf("record %d is number %d%s, which has more than the %d digits of %s: such keys sort before others. With seq:%d all sort in the order of the file",
			r.Number, n, where, p.limit, p.text, p.limit+3))
	}
	return nil
}

// explain adds to an error about a missing field the name that was probably meant: one with a '/', which was split into
// parts, or a nested one.
func (k *Keyer) explain(i int, r Record, err error) error {
	name := k.template.parts[i].text
	for _, p := range k.template.parts[i+1:] {
		name += "/" + p.text
		if _, missing := r.Field(name); missing == nil {
			return fmt.Errorf("%w; the field %s is written %s, with the quotes", err, name, Quote(name))
		}
	}
	return fmt.Errorf("%w%s", err, r.instead(&k.template.parts[i]))
}

// Ambiguous says whether records with other fields could have the same key, because a '/' in a field looks like the end
// of a part. That can't happen if the last part is seq, whose number is unique.
func (t Template) Ambiguous(key []byte) bool {
	last := len(t.parts) - 1
	return last > 0 && !t.parts[last].count && bytes.Count(key, []byte{'/'}) > last
}

// Conflict compares the fields that the keys of two records were made of, given the records' values. If they differ, it
// describes both. It returns "" if they are the same, or if a record lacks these fields because it was not written by
// an import.
func (t Template) Conflict(value, other []byte) string {
	a, b := t.describe(value), t.describe(other)
	if a == "" || b == "" || a == b {
		return ""
	}
	return a + " and " + b
}

// describe lists the fields that the key of a record is made of.
func (t Template) describe(value []byte) string {
	var r Record
	var compact bytes.Buffer
	if json.Compact(&compact, value) != nil || json.Unmarshal(compact.Bytes(), &r.object) != nil {
		return ""
	}
	var words []string
	for i := range t.parts {
		p := &t.parts[i]
		if p.count {
			continue
		}
		v, err := r.part(p)
		if err != nil && len(p.path) == 1 {
			v, err = r.Field(r.nameLike(p.path[0]))
		}
		if err != nil {
			v, err = r.Field(r.nameLike(p.field))
		}
		if err != nil {
			return ""
		}
		words = append(words, fmt.Sprintf("%s %q", p.field, p.take(v)))
	}
	return strings.Join(words, " with ")
}

// nameLike returns the name of the field that a table would find for a name, ignoring case and spaces.
func (r Record) nameLike(name string) string {
	if _, ok := r.object[name]; ok {
		return name
	}
	for known := range r.object {
		if looseName(known) == looseName(name) {
			return known
		}
	}
	return name
}
