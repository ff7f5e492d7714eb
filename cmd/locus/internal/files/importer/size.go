package importer

import (
	"fmt"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/keys"
)

// checkSize refuses a record that no cluster accepts, given the length of its JSON object.
func checkSize(bytes int) error {
	if bytes > keys.MaxValueLen {
		return fmt.Errorf("the record has %d bytes as a JSON object, but the value size limit is %d", bytes, keys.MaxValueLen)
	}
	return nil
}

// checkSize refuses such a record in the first pass, so that none of the table is written. The types of the columns are
// not known yet, so a text that may become a number counts as one byte. Reader.Next refuses the few records that are too
// long only by the digits of their numbers.
func (t *table) checkSize() error {
	const longest = len(`\u0000`) // what one byte can become in JSON
	if t.rows.bytes*longest+t.labels <= keys.MaxValueLen {
		return nil
	}
	n := len("}")
	const digits = 64 // no number is longer
	for i := range t.columns {
		c, text := &t.columns[i], t.rows.cell(i)
		switch {
		case t.isOmitted(i, text):
		case c.kind != Text || !c.typed && len(text) <= digits && kindOf(string(text)) == figure:
			n += len(c.label) + 1
		default:
			t.value = output.AppendText(t.value[:0], text)
			n += len(c.label) + len(t.value)
		}
	}
	return checkSize(n)
}
