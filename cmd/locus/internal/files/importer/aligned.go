package importer

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// Programs print tables for people with columns that are aligned with spaces: df, ps, and print(df) of pandas. Values may
// have spaces too, so the columns are found by the places that are empty in all lines at the beginning of the text. A
// later line that has no space between two columns is refused.
//
// An alignedSource puts a separator between the columns, and leaves the rest to the reader of tables.

// alignedName is the name of this form for Options.Delimiter, and columnSeparator what the reader sees.
const (
	alignedName     = "aligned"
	columnSeparator = '\x1f'
)

// layout has the columns of an aligned table, from left to right.
type layout struct {
	columns []extent
	above   int // number of lines above the table
}

// extent is the half-open span of a column, in characters from the beginning of a line.
type extent struct{ from, to int }

// frameSize is what pandas prints below a table.
var frameSize = regexp.MustCompile(`^\[[0-9]+ rows x [0-9]+ columns\]$`)

type alignedSource struct {
	Source
	layout layout
}

// align finds the columns of an aligned table.
func align(s Source, o Options) (layout, error) {
	head, err := s.Head()
	if err != nil {
		return layout{}, err
	}
	lines := strings.Split(strings.TrimPrefix(string(head), byteOrderMark), "\n")
	if len(head) == headSize {
		lines = lines[:len(lines)-1] // head ends within it
	}
	above := min(max(0, o.HeaderLine-1), len(lines))
	l, err := newLayout(lines[above:], len(o.Header))
	l.above = above
	if err == nil && len(o.Header) == 0 {
		err = l.checkIndex(lines)
	}
	return l, err
}

// checkIndex refuses a header whose second line only names the index of a data frame. It would be a record.
func (l layout) checkIndex(lines []string) error {
	if len(l.columns) == 0 || len(lines) < l.above+2 {
		return nil
	}
	header, index := []rune(lines[l.above]), []rune(lines[l.above+1])
	var names []string
	for i, c := range l.columns {
		name, below := c.text(header), c.text(index)
		if (name == "") != (i == 0) || (below == "") != (i > 0) {
			return nil
		}
		names = append(names, name+below)
	}
	return fmt.Errorf("line %d only names the index: --skip %[1]d --header %s names the columns", l.above+2, shellWord(strings.Join(names, ",")))
}

// newLayout finds the columns in the lines up to the first blank one. Without names, the first line is the header.
func newLayout(lines []string, names int) (layout, error) {
	var rows [][]rune
	for _, line := range lines {
		row := []rune(strings.TrimRight(line, " \r"))
		if len(row) == 0 && len(rows) > 0 {
			break
		}
		if len(row) > 0 {
			rows = append(rows, row)
		}
	}
	if len(rows) == 0 {
		return layout{}, nil
	}
	if names == 0 && slices.Equal(rows[0][max(0, len(rows[0])-2):], []rune(` \`)) {
		return layout{}, errors.New("the header ends with a backslash: the table is printed in several parts; df.to_csv() writes one")
	}
	var columns []extent
	for _, found := range extents(rows) {
		last := len(columns) - 1
		switch {
		case last >= 0 && names > 0 && len(columns) == names, last >= 0 && names == 0 && !begins(rows, columns[last], found):
			columns[last].to = found.to
		default:
			columns = append(columns, found)
		}
	}
	if len(columns) < 2 {
		return layout{}, errors.New("there are no columns that are aligned with spaces")
	}
	for i, c := range columns {
		if text := c.doubtful(rows, i+1 == len(columns), names == 0); text != "" {
			return layout{}, fmt.Errorf("%q can be one column or several: export the data as CSV", text)
		}
	}
	return layout{columns: columns}, nil
}

// extents returns the spans in which any row has a character.
func extents(rows [][]rune) []extent {
	var found []extent
	for at, width := 0, len(slices.MaxFunc(rows, func(a, b []rune) int { return len(a) - len(b) })); at < width; at++ {
		if !slices.ContainsFunc(rows, func(row []rune) bool { return at < len(row) && row[at] != ' ' }) {
			continue
		}
		if n := len(found); n > 0 && found[n-1].to == at {
			found[n-1].to++
		} else {
			found = append(found, extent{at, at + 1})
		}
	}
	return found
}

// begins says whether a span begins a new column: it has a name, and values or a wide space before it. Otherwise it is
// the next word of a name or a value.
func begins(rows [][]rune, before, span extent) bool {
	if span.text(rows[0]) == "" {
		return false
	}
	return span.from > before.to+1 || slices.ContainsFunc(rows[1:], func(row []rune) bool { return span.text(row) != "" })
}

// doubtful returns a text of a column that may be several: values with wide spaces, but for the last column, or a name and
// values of several words.
func (e extent) doubtful(rows [][]rune, last, named bool) string {
	words := named && len(strings.Fields(e.text(rows[0]))) > 1
	for _, row := range rows {
		if text := e.text(row); !last && strings.Contains(text, "  ") {
			return text
		}
	}
	if words && slices.ContainsFunc(rows[1:], func(row []rune) bool { return len(strings.Fields(e.text(row))) > 1 }) {
		return e.text(rows[0])
	}
	return ""
}

// text returns what a line has in a span.
func (e extent) text(line []rune) string {
	return strings.TrimSpace(string(line[min(e.from, len(line)):min(e.to, len(line))]))
}

// cut appends a line with separators between its columns. A value may reach into the space between two columns. It
// returns false if there is no space left.
func (l layout) cut(dst []byte, line []rune) ([]byte, bool) {
	from := 0
	for i, c := range l.columns {
		to := len(line)
		if i+1 < len(l.columns) {
			next := l.columns[i+1].from
			for to = min(c.to, len(line)); to < min(next, len(line)) && line[to] != ' '; to++ {
			}
			if to == next && to < len(line) {
				return dst, false
			}
			for gap := line[to:min(next, len(line))]; len(gap) > 0; gap = gap[1:] {
				if gap[0] != ' ' { // this value must reach the next column
					if slices.Contains(gap, ' ') || next >= len(line) {
						return dst, false
					}
					break
				}
			}
			dst = append(append(dst, strings.TrimSpace(string(line[from:to]))...), columnSeparator)
			from = to
			continue
		}
		dst = append(dst, strings.TrimSpace(string(line[from:to]))...)
	}
	return dst, true
}

func (s alignedSource) Head() ([]byte, error) {
	head, err := s.Source.Head()
	if err != nil {
		return nil, err
	}
	if end := bytes.LastIndexByte(head, '\n'); len(head) == headSize && end > 0 {
		head = head[:end+1]
	}
	out, err := io.ReadAll(newAlignedReader(io.NopCloser(bytes.NewReader(head)), s.layout))
	return out[:min(len(out), headSize)], err
}

func (s alignedSource) Preview() (io.ReadCloser, error) { return s.open(s.Source.Preview()) }

func (s alignedSource) Text() (io.ReadCloser, error) { return s.open(s.Source.Text()) }

func (s alignedSource) open(in io.ReadCloser, err error) (io.ReadCloser, error) {
	if err != nil {
		return nil, err
	}
	return newAlignedReader(in, s.layout), nil
}

// alignedReader puts separators into a text, line by line.
type alignedReader struct {
	io.Closer
	lines  *bufio.Scanner
	layout layout
	line   int
	below  bool // a blank line is above this one, so it may be a note below the table
	ready  []byte
	buf    []byte
}

func newAlignedReader(in io.ReadCloser, l layout) *alignedReader {
	r := &alignedReader{Closer: in, lines: bufio.NewScanner(in), layout: l}
	r.lines.Buffer(nil, maxRow)
	return r
}

func (r *alignedReader) Read(p []byte) (int, error) {
	for len(r.ready) == 0 {
		if !r.lines.Scan() {
			if err := r.lines.Err(); err != nil {
				return 0, fmt.Errorf("line %d: %w", r.line+1, err)
			}
			return 0, io.EOF
		}
		r.line++
		if err := r.convert(strings.TrimRight(strings.TrimPrefix(r.lines.Text(), byteOrderMark), " ")); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.ready)
	r.ready = r.ready[n:]
	return n, nil
}

func (r *alignedReader) convert(line string) error {
	out, ok := r.buf[:0], true
	if line != "" && r.line > r.layout.above {
		out, ok = r.layout.cut(out, []rune(line))
	}
	switch {
	case !ok && !r.below && !rowCount.MatchString(line):
		return fmt.Errorf("line %d is not aligned with the columns above it: export the data as CSV", r.line)
	case !ok || r.line <= r.layout.above || frameSize.MatchString(line) || rowCount.MatchString(line):
		out = append(out[:0], line...)
	case len(out) > 0 && len(bytes.Trim(out, ".\x1f")) == 0:
		return fmt.Errorf("line %d stands for rows that were left out: df.to_csv() writes all", r.line)
	}
	r.below = r.below || line == "" && r.line > r.layout.above+1
	r.buf = append(out, '\n')
	r.ready = r.buf
	return nil
}
