package importer

import (
	"bytes"
	"fmt"

	"github.com/locuskv/locus/internal/base/lists"
)

// Databases write tables without quotes around fields, and escape what would end one by a backslash: mysql -B, MySQL's
// SELECT INTO OUTFILE, and the text format of PostgreSQL's COPY. \N alone in a field is no value. With ENCLOSED BY, MySQL
// writes quotes around fields too, and escapes those within.
//
// Nothing proves that a file is of that kind: the path C:\new in a list of files looks the same. So the user says it, and
// the import names the first escape that it keeps as it is.

// escapeLetters are the letters of the escapes that databases write, and escapedBytes what they stand for.
const (
	escapeLetters = `tnrbfv0Z`
	escapedBytes  = "\t\n\r\b\f\v\x00\x1a"
)

// parseEscapes sets what follows for quotes if the user says that there are such escapes.
func (o *Options) parseEscapes() {
	if !o.Escapes {
		return
	}
	o.quotes, o.enclosed = escapedText, o.Quotes == ""
	if o.Quotes == "yes" {
		o.quotes = escapedFields
	}
	if o.enclosed {
		o.Quotes = "no"
	}
}

// encloses says whether quotes surround fields in a table with escapes. mysql -B and COPY write tabs and leave quotes in
// a text as they are, so with tabs most rows must have a field in quotes.
func (g *grid) encloses() bool {
	quoted := lists.Count(g.rows, func(r gridRow) bool { return r.quoted })
	return quoted > 0 && g.separator != '\t' || 2*quoted > len(g.rows)
}

// escaped reads the cell with escapes at i. It returns the position after the cell and the number of line ends in it.
func (s *rowScanner) escaped(text []byte, i int) (c cell, after int, lines int64, err error) {
	if i < len(text) && text[i] == '"' && s.unquoted {
		return c, i, 0, fmt.Errorf("line %d has a field that begins with a quote: --quotes yes if quotes surround fields, --quotes no if they are text",
			s.lines+1+lineEnds(text[s.at:i]))
	}
	if i < len(text) && text[i] == '"' && s.quotes == escapedFields {
		if c, after, lines, err = s.enclosed(text, i); err != nil || c.quoted {
			return c, after, lines, err
		}
	}
	after, lines = s.escapedEnd(text, i)
	return cell{from: int32(i), to: int32(after), escaped: bytes.IndexByte(text[i:after], '\\') >= 0}, after, lines, nil
}

// escapedEnd returns the end of a cell with escapes that begins at i, and the number of line ends in it.
func (s *rowScanner) escapedEnd(text []byte, i int) (end int, lines int64) {
	for ; i < len(text) && text[i] != s.separator && text[i] != '\n' && text[i] != '\r'; i++ {
		if text[i] != '\\' || i+1 == len(text) {
			continue
		}
		i++
		if text[i] == '\r' && i+1 < len(text) && text[i+1] == '\n' {
			i++
		}
		if text[i] == '\n' || text[i] == '\r' {
			lines++
		}
	}
	return i, lines
}

// enclosed reads a cell that begins with the quote at i. If that quote does not surround the cell, it returns one that is
// not quoted.
func (s *rowScanner) enclosed(text []byte, i int) (c cell, after int, lines int64, err error) {
	for at := i + 1; at < len(text); at++ {
		switch {
		case text[at] == '\\':
			at++
		case text[at] != '"':
		case at+1 == len(text) && !s.eof:
			return c, i, 0, errMore
		case at+1 < len(text) && text[at+1] == '"':
			at++
		case at+1 == len(text) || text[at+1] == s.separator || text[at+1] == '\n' || text[at+1] == '\r':
			return cell{from: int32(i + 1), to: int32(at), escaped: true, quoted: true}, at + 1, lineEnds(text[i:at]), nil
		default:
			return c, i, 0, nil
		}
	}
	if !s.eof {
		return c, i, 0, errMore
	}
	return c, i, 0, fmt.Errorf("line %d: a quote begins there and never ends; --quotes no treats quotes as text", s.lines+1+lineEnds(text[s.at:i]))
}

// replaceEscapes replaces the escapes of a cell in place, and the doubled quotes if it is quoted.
func replaceEscapes(text []byte, quoted bool) []byte {
	if string(text) == `\N` {
		return text[:0]
	}
	out := text[:0]
	for i := 0; i < len(text); i++ {
		c := text[i]
		if quoted && c == '"' && i+1 < len(text) && text[i+1] == '"' {
			i++
		} else if c == '\\' && i+1 < len(text) {
			i++
			if c = text[i]; bytes.IndexByte([]byte(escapeLetters), c) >= 0 {
				c = escapedBytes[bytes.IndexByte([]byte(escapeLetters), c)]
			}
		}
		out = append(out, c)
	}
	return out
}

// keptEscapes looks for such escapes in a table that is read without them.
type keptEscapes struct {
	first sample
	// others says that a backslash begins no escape, so that no database has written the file in this way.
	others bool
	// torn is the number of the last line that ends with a backslash.
	torn int64
}

// add examines a row, or several, that begin in a line.
func (e *keptEscapes) add(text []byte, line int64) {
	for i := 0; !e.others; i += 2 {
		n := bytes.IndexByte(text[min(i, len(text)):], '\\')
		if n < 0 {
			return
		}
		i += n
		next := byte('\n')
		if i+1 < len(text) {
			next = text[i+1]
		}
		switch {
		case next == '\n' || next == '\r':
			e.torn = line + lineEnds(text[:i])
		case next == 'N' && (i == 0 || text[i-1] < ' ') && (i+2 == len(text) || text[i+2] < ' '): // see Options.Null
		case next != '\\' && bytes.IndexByte([]byte(escapeLetters), next) < 0:
			e.others = true
		case e.first.line == 0:
			e.first = sample{text: string(text[i : i+2]), line: line + lineEnds(text[:i])}
		}
	}
}

// String describes the escapes for the user.
func (e *keptEscapes) String() string {
	if e.others || e.first.line == 0 {
		return ""
	}
	return fmt.Sprintf(`%s in line %d is kept as two characters; if a database has written the file (mysql -B, COPY), --escapes reads it as one`, e.first.text, e.first.line)
}
