package importer

import (
	"bytes"
	"errors"
	"fmt"
	"io"
)

// Bounds of one row. A longer row has a quote that is never closed, or would become a value that no cluster accepts.
const (
	maxRow     = 1 << 20 // bytes
	maxColumns = 1 << 16
)

// rowScanner splits a text into rows of cells. It reads CSV as RFC 4180 describes it, and common deviations:
//
//   - a row ends with LF, CR LF or CR, or with the text;
//   - a quote within a cell that doesn't begin with one is text, as in 5" nails;
//   - a quote within a quoted cell ends it only if a separator or the end of the row follows, as in "the "best" one".
//     Such a cell ends in its own line, otherwise its quotes are text, so that a forgotten quote can't swallow other
//     rows. Its quotes are also text if they surround parts of it, as in "this" and "that", or if only then the row has
//     as many fields as the others;
//   - a byte order mark at the beginning of a row is no text.
//
// It holds one row at a time and allocates nothing for it.
type rowScanner struct {
	in        io.Reader
	separator byte // separates cells
	// trim removes the spaces around cells without quotes.
	trim   bool
	quotes quoting
	// doubt is the line of the first row whose quotes are not those of the dialect: a quoted cell has quotes that are
	// neither doubled nor its end, and one of them follows a backslash. 0 if there is none.
	doubt int64
	// bare is the line of the first row that has quotes after backslashes in a cell without quotes around it, if the
	// dialect has none there. 0 if there is none.
	bare int64
	// joined is the line of the first row that seems to be several because of a quote, or whose quote never ends. 0 if
	// there is none.
	joined int64
	// strict refuses such a row.
	strict bool
	// unquoted refuses a cell with escapes that begins with a quote, because quotes may surround fields.
	unquoted bool
	// width is the number of fields that a row should have; 0 if it is not known.
	width int
	// mixed says that a cell of the row has a quote that is text, and a separator after it: ("a" b,c"). Such a cell may be
	// several.
	mixed bool
	split bool // they are several

	buf     []byte
	at, end int // buf[at:end] has been read from in but not scanned
	eof     bool

	line  int64 // line number of the row, counted from 1
	lines int64 // number of lines before at
	blank int64 // line number of the last empty line
	bytes int   // length of the row in the text
	row   []cell
}

// cell is a slice of the buffer.
type cell struct {
	from, to int32
	escaped  bool // it contains doubled quotes or backslashes
	quoted   bool
	null     bool // it was written as \N; set when it is decoded
	guarded  bool // it was written as ="text"
}

func newRowScanner(in io.Reader, separator byte, trim bool) *rowScanner {
	return &rowScanner{in: in, separator: separator, trim: trim, buf: make([]byte, 64<<10)}
}

// next reads a row, or returns io.EOF after the last. An empty line is not a row.
func (s *rowScanner) next() error {
	for {
		begin := s.at
		after, lines, err := s.cut()
		if errors.Is(err, errMore) {
			if err := s.fill(); err != nil {
				return err
			}
			continue
		}
		if err != nil {
			return err
		}
		if s.mixed && s.width > 0 && len(s.row) != s.width {
			after, lines, err = s.cutAgain()
			if err != nil {
				return err
			}
		}
		s.line = s.lines + 1
		s.lines += lines
		s.at, s.bytes = after, after-begin
		if s.bare == 0 {
			s.findBare(s.buf[begin:after])
		}
		if lines > 1 && s.joined == 0 && s.joinsRows(s.buf[begin:after]) {
			s.joined = s.line
			if s.strict {
				return s.errJoined()
			}
		}
		if len(s.row) == 1 && s.row[0].to == s.row[0].from && !s.row[0].quoted {
			s.blank = s.lines
			continue
		}
		if s.separator == '|' && len(s.row) == 1 && isFrame(s.cell(0)) {
			continue
		}
		if s.quotes.hasEscapes() && string(bytes.TrimSpace(s.buf[begin:after])) == `\.` { // the end of a COPY
			continue
		}
		return nil
	}
}

// errMore says that the row continues after the end of the buffer.
var errMore = errors.New("more of the text is needed")

// cut finds the cells of the row that begins at s.at. It returns where the next row begins, and the number of line ends
// before that. It changes nothing but s.row, so it can be repeated with more text in the buffer.
func (s *rowScanner) cut() (after int, lines int64, err error) {
	text := s.buf[:s.end]
	i := s.at
	separator := s.separator
	if i == len(text) {
		if s.eof {
			return 0, 0, io.EOF
		}
		return 0, 0, errMore
	}
	if text[i] == byteOrderMark[0] { // joined files have one in the middle
		rest := text[i:]
		if len(rest) < len(byteOrderMark) && !s.eof {
			return 0, 0, errMore
		}
		i += len(rest) - len(bytes.TrimPrefix(rest, []byte(byteOrderMark)))
	}
	row := s.row[:0]
	s.mixed = false
	for {
		c := cell{from: int32(i)}
		if i < len(text) && (text[i] == '"' || text[i] == ' ') && s.quotes < literalQuotes {
			var inside int64
			if c, i, inside, err = s.quoted(text, i); err != nil {
				return 0, 0, err
			}
			lines += inside
		}
		if s.quotes.hasEscapes() {
			var inside int64
			if c, i, inside, err = s.escaped(text, i); err != nil {
				return 0, 0, err
			}
			lines += inside
		} else if !c.quoted {
			for i < len(text) && text[i] != separator && text[i] != '\n' && text[i] != '\r' {
				i++
			}
			c.to = int32(i)
			c.escaped = s.quotes == escapedCells && bytes.IndexByte(text[c.from:i], '\\') >= 0
		}
		if i == len(text) && !s.eof {
			return 0, 0, errMore
		}
		if len(row) == maxColumns {
			return 0, 0, fmt.Errorf("line %d has more than %d fields", s.lines+1, maxColumns)
		}
		row = append(row, c)
		if i < len(text) && text[i] == separator {
			i++
			continue
		}
		s.row = row
		switch {
		case i == len(text):
			return i, lines + 1, nil
		case text[i] == '\n':
			return i + 1, lines + 1, nil
		case i+1 == len(text) && !s.eof:
			return 0, 0, errMore
		case i+1 < len(text) && text[i+1] == '\n':
			return i + 2, lines + 1, nil
		}
		return i + 1, lines + 1, nil
	}
}

// lineEnds counts the LF, CR LF and CR of a text.
func lineEnds(text []byte) int64 {
	n := bytes.Count(text, []byte{'\n'})
	if returns := bytes.Count(text, []byte{'\r'}); returns > 0 {
		n += returns - bytes.Count(text, []byte("\r\n"))
	}
	return int64(n)
}

// skip skips lines, whatever they contain.
func (s *rowScanner) skip(lines int64) error {
	for s.lines < lines {
		end := bytes.IndexAny(s.buf[s.at:s.end], "\r\n")
		if after := s.at + end + 1; end >= 0 && (after < s.end || s.eof) {
			if s.buf[after-1] == '\r' && after < s.end && s.buf[after] == '\n' {
				after++
			}
			s.at = after
			s.lines++
			continue
		}
		if s.eof {
			if s.at < s.end { // the last line has no end
				s.lines++
			}
			s.at = s.end
			return nil
		}
		if err := s.fill(); err != nil {
			return err
		}
	}
	return nil
}

// fill reads more text behind the unfinished row.
func (s *rowScanner) fill() error {
	if s.at > 0 {
		s.end = copy(s.buf, s.buf[s.at:s.end])
		s.at = 0
	}
	if s.end == len(s.buf) {
		if len(s.buf) >= maxRow {
			return s.tooLong()
		}
		s.buf = append(s.buf, make([]byte, len(s.buf))...)
	}
	for range 100 {
		n, err := s.in.Read(s.buf[s.end:])
		s.end += n
		if errors.Is(err, io.EOF) {
			s.eof = true
			s.end = s.at + len(withoutDOSEnd(s.buf[s.at:s.end]))
			return nil
		}
		if err != nil || n > 0 {
			return err
		}
	}
	return io.ErrNoProgress
}

func (s *rowScanner) tooLong() error {
	if quote := bytes.IndexByte(s.buf, '"'); quote >= 0 && bytes.IndexByte(s.buf, '\n') >= 0 {
		s.joined = s.lines + 1
		return fmt.Errorf("line %d: the row that begins there is longer than %d bytes; does a quote never end? --quotes no treats quotes as text", s.lines+1, maxRow)
	}
	return fmt.Errorf("line %d is longer than %d bytes", s.lines+1, maxRow)
}

// cell returns the decoded text of a cell. It is valid until the next row.
func (s *rowScanner) cell(i int) []byte {
	c := &s.row[i]
	text := s.buf[c.from:c.to]
	if c.escaped {
		if s.quotes.hasEscapes() {
			c.null = string(text) == `\N`
			text = replaceEscapes(text, c.quoted)
		} else {
			text = unescape(text, s.quotes.escapesQuotes())
		}
		c.to, c.escaped = c.from+int32(len(text)), false
	}
	if s.trim && !c.quoted {
		text = bytes.Trim(text, " ")
	}
	if len(text) > 2 && text[0] == '=' && text[1] == '"' && !c.guarded {
		return s.guardedText(c, text)
	}
	return text
}
