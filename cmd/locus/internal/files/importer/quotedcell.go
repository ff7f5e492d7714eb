package importer

import (
	"bytes"
	"fmt"
)

// quoted reads the cell at i if it is quoted, possibly after spaces. It returns the position after the cell and the
// number of line ends in it. Otherwise it returns an unquoted cell that begins at i.
func (s *rowScanner) quoted(text []byte, i int) (c cell, after int, lines int64, err error) {
	plain := cell{from: int32(i)}
	begin := s.skipSpaces(text, i)
	if begin == len(text) && !s.eof {
		return c, i, 0, errMore
	}
	if begin == len(text) || text[begin] != '"' {
		return plain, i, 0, nil
	}
	begin++
	limit := len(text)
	stray := 0 // the position after the first quote that is text
	escaped := false
	for at := begin; ; {
		n := bytes.IndexByte(text[at:limit], '"')
		switch {
		case n < 0 && stray > 0:
			return plain, i, 0, nil // the quotes are text
		case n < 0 && s.eof:
			s.suspect(text[begin:])
			s.joined = s.lines + 1
			return c, i, 0, fmt.Errorf("line %d: a quote begins there and never ends; --quotes no treats quotes as text", s.lines+1+lineEnds(text[s.at:begin]))
		case n < 0:
			return c, i, 0, errMore
		}
		at += n + 1
		if s.quotes.escapesQuotes() && isEscaped(text[begin:at-1]) {
			continue
		}
		if at < len(text) && text[at] == '"' && stray == 0 {
			escaped = true
			at++
			continue
		}
		follows := s.skipSpaces(text, at)
		if follows == len(text) && !s.eof {
			return c, i, 0, errMore
		}
		if follows == len(text) || text[follows] == s.separator || text[follows] == '\n' || text[follows] == '\r' {
			if stray > 0 {
				if isQuotation(text[begin-1 : at]) {
					return cell{from: int32(begin - 1), to: int32(at), quoted: true}, follows, 0, nil
				}
				s.mixed = s.mixed || bytes.IndexByte(text[stray:at-1], s.separator) >= 0
			}
			lines = lineEnds(text[begin : at-1])
			escaped = escaped || s.quotes.escapesQuotes() && bytes.IndexByte(text[begin:at-1], '\\') >= 0
			return cell{from: int32(begin), to: int32(at - 1), escaped: escaped, quoted: true}, follows, lines, nil
		}
		if stray > 0 {
			if text[at-2] == s.separator { // this quote begins the next cell
				return plain, i, 0, nil
			}
			continue
		}
		s.suspect(text[begin:at])
		if s.split || lineEnds(text[begin:at]) > 0 {
			return plain, i, 0, nil
		}
		stray = at
		if end := bytes.IndexAny(text[at:], "\r\n"); end >= 0 {
			limit = at + end
		} else if !s.eof {
			return c, i, 0, errMore
		}
	}
}

// suspect is called for the beginning of a cell whose quotes are not those of the dialect.
func (s *rowScanner) suspect(text []byte) {
	if s.doubt == 0 && (s.quotes.escapesQuotes() || bytes.Contains(text, []byte(`\"`))) {
		s.doubt = s.lines + 1
	}
}

// findBare looks for a cell without quotes around it, in which each quote follows a backslash. Programs that double quotes
// put them around such a cell.
func (s *rowScanner) findBare(row []byte) {
	if s.separator == '\t' || s.quotes > escapedQuotes || !bytes.Contains(row, []byte(`\"`)) {
		return
	}
	for _, c := range s.row {
		text := s.buf[c.from:c.to]
		quotes := bytes.Count(text, []byte{'"'})
		if !c.quoted && quotes > 0 && quotes == bytes.Count(bytes.ReplaceAll(text, []byte(`\\`), nil), []byte(`\"`)) {
			s.bare = s.line
			return
		}
	}
}

// isEscaped says whether an odd number of backslashes stands at the end of a text, so that they escape what follows.
func isEscaped(text []byte) bool {
	return (len(text)-len(bytes.TrimRight(text, `\`)))%2 == 1
}

// skipSpaces returns the position behind the spaces around a quoted cell.
func (s *rowScanner) skipSpaces(text []byte, i int) int {
	for i < len(text) && text[i] == ' ' && s.separator != ' ' {
		i++
	}
	return i
}

// cutAgain finds the cells of a row once more and takes its mixed cells for several. If the row does not get the right
// number of fields in this way either, it stays as it was.
func (s *rowScanner) cutAgain() (after int, lines int64, err error) {
	s.split = true
	after, lines, err = s.cut()
	s.split = false
	if err != nil || len(s.row) != s.width {
		return s.cut()
	}
	return after, lines, nil
}

// isQuotation says whether each quote of a text surrounds a part of it, as in "this" and "that".
func isQuotation(text []byte) bool {
	quotes := 0
	for i, c := range text {
		if c != '"' {
			continue
		}
		quotes++
		opens := i == 0 || text[i-1] == ' ' || text[i-1] == '('
		if opens != (quotes%2 == 1) {
			return false
		}
	}
	return quotes%2 == 0
}

// guardedText returns the text of a cell such as ="00123": a formula whose value is that text. Programs write it so
// that spreadsheets do not read a number. The texts of other formulas stay as they are.
func (s *rowScanner) guardedText(c *cell, text []byte) []byte {
	inner := text[2 : len(text)-1]
	if text[len(text)-1] != '"' || bytes.Contains(bytes.ReplaceAll(inner, []byte(`""`), nil), []byte{'"'}) {
		return text
	}
	spaces := bytes.Index(s.buf[c.from:c.to], text) // that were trimmed
	inner = unescape(inner, false)
	c.from += int32(spaces + 2)
	c.to = c.from + int32(len(inner))
	c.quoted = true
	c.guarded = true
	return inner
}

// unescape replaces doubled quotes by single ones, in place. With backslash it also removes the backslashes that escape
// a quote, a backslash, a tab or a line end. Before other characters programs write one that is part of the text.
func unescape(text []byte, backslash bool) []byte {
	out := text[:0]
	for i := 0; i < len(text); i++ {
		if backslash && text[i] == '\\' && i+1 < len(text) && bytes.IndexByte([]byte("\"\\\t\r\n"), text[i+1]) >= 0 {
			i++
			out = append(out, text[i])
			continue
		}
		out = append(out, text[i])
		if text[i] == '"' && i+1 < len(text) && text[i+1] == '"' {
			i++
		}
	}
	return out
}
