package importer

import (
	"fmt"
	"io"
)

// Options overrule what is detected about a file. With the zero value everything is detected.
type Options struct {
	Format Format
	// Delimiter separates the fields of a CSV row: one character, "aligned" for columns that are aligned with spaces, or
	// empty to detect it.
	Delimiter string
	// HeaderLine is the line number of the header, counted from 1; 0 to detect it. In JSON and lines of text it is that
	// of the first record.
	HeaderLine int
	// Header names the columns of a table that has no header. HeaderLine is then the line of its first record.
	Header []string
	// Rows is how many records are read. What follows them is not looked at: notes, or another table. 0 reads all.
	Rows int64
	// Null lists texts that mean "no value", in addition to the empty text unless EmptyStrings is set.
	Null []string
	// EmptyStrings keeps the empty strings of a table that writes null in another way, and its strings of spaces.
	EmptyStrings bool
	// Quotes is "yes" if quotes surround fields, and "no" if they are text. It is empty to detect it.
	Quotes string
	// Escapes says that a database has written the table, with escapes such as \n and \N.
	Escapes bool
	// Types sets the types of columns. The type of any other column follows from all of its values.
	Types map[string]Type
	// Numeric names the columns, in any case, whose values the caller converts to numbers even if they are text.
	Numeric []string
	// Strings names the columns, in any case, whose values the caller converts to strings. They are text unless Types
	// has them, because a number does not keep a spelling such as 21,75.
	Strings []string
	// Required names those of the Strings that cannot be null, so that an empty field is the empty string.
	Required []string
	// JSON names the columns, in any case, whose texts are taken as they are if they are JSON.
	JSON []string
	// Text keeps every value of a table as text, and makes text of the numbers and booleans in other formats.
	Text bool
	// Columns, if not nil, is shared by the files of one import, so that a column has one type in all of them.
	Columns *Columns
	// Name is the name of the file for messages about a column of several files. It is empty if there is one file.
	Name string

	// quotes is what quotes mean, unless the beginning of the text tells something else than doubledQuotes.
	quotes quoting
	// enclosed says that quotes may surround the fields of a table with escapes.
	enclosed bool
	// above is the number of lines above the examined part of the text, which are remarks.
	above int64
	// partial says that a stream may have paused within a quoted field, so that more of the text follows.
	partial bool
}

// Type is the type of a column's values.
type Type string

// The types of columns.
const (
	Text   Type = "text"
	Number Type = "number"
	Bool   Type = "bool"
)

// check refuses an unknown type for a field.
func (t Type) check(field string) error {
	if t != Text && t != Number && t != Comma && t != Bool {
		return fmt.Errorf("type of field %q: %q is neither %q, %q, %q nor %q", field, t, Text, Number, Comma, Bool)
	}
	return nil
}

// Converts reports whether the options change values.
func (o Options) Converts() bool { return len(o.Null) > 0 || len(o.Types) > 0 || o.Text }

// Source is the text of a file, in UTF-8 and decompressed. Every pass starts at the beginning, and ends before the next
// one starts. If the text is not valid UTF-8, reading it fails with an error that says where.
type Source interface {
	// Head returns the beginning of the text: 64 KiB, or all of it if it is shorter. If a stream pauses, it returns
	// what has arrived.
	Head() ([]byte, error)
	// Preview starts a pass before Text, to find the types of the columns. For a stream it needs a temporary file, and
	// waits for the end of the stream.
	Preview() (io.ReadCloser, error)
	// Text starts the last pass.
	Text() (io.ReadCloser, error)
	// Encoding describes how the text was written, for example "UTF-16, gzip". It is empty for plain UTF-8.
	Encoding() string
}
