package importer

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
)

// lineList counts lines, and keeps the numbers of the first ones for a message.
type lineList struct {
	n     int64
	first [3]int64
}

func (l *lineList) add(line int64) {
	if l.n < int64(len(l.first)) {
		l.first[l.n] = line
	}
	l.n++
}

// String returns, for example, "line 4", "lines 4 and 6" or "lines 4, 5, 6, ...".
func (l lineList) String() string {
	switch l.n {
	case 1:
		return fmt.Sprintf("line %d", l.first[0])
	case 2:
		return fmt.Sprintf("lines %d and %d", l.first[0], l.first[1])
	case 3:
		return fmt.Sprintf("lines %d, %d and %d", l.first[0], l.first[1], l.first[2])
	}
	return fmt.Sprintf("lines %d, %d, %d, ...", l.first[0], l.first[1], l.first[2])
}

// isRemark says whether the row is a comment between the rows of the table, or the mark of a code block. If there are
// comments above the header, a row that begins with '#' is one too, unless it has all fields of the table. Without them
// it must look like one, with a space after the '#'.
func (t *table) isRemark() bool {
	r, first := t.rows, t.rows.cell(0)
	if len(r.row) == 1 && (len(t.columns) > 1 || t.dialect.fenced) && isFence(first) {
		return true
	}
	if r.row[0].quoted || !bytes.HasPrefix(first, []byte("#")) || !t.dialect.hashes && !isRemark(string(first)) {
		return false
	}
	if len(t.columns) == 1 {
		return t.dialect.hashes && isRemark(string(first))
	}
	filled := len(r.row) // without the empty fields at the end
	for filled > 1 && len(bytes.TrimSpace(r.cell(filled-1))) == 0 {
		filled--
	}
	if len(r.row) < t.titled || filled > len(t.columns) || filled == 1 && t.dialect.padded {
		return true
	}
	if t.hashed.line == 0 && isRemark(string(first)) && (t.dialect.hashes || filled == 1) {
		t.hashed = newSample(first, r.line)
	}
	return false
}

// remarksAbove says whether one of the first lines of a text begins with '#'.
func remarksAbove(head []byte, lines int64) bool {
	s := &rowScanner{buf: head, end: len(head), eof: true}
	for s.lines < lines && s.at < s.end {
		if head[s.at] == '#' {
			return true
		}
		_ = s.skip(s.lines + 1) // it reads nothing, so it can't fail
	}
	return false
}

// remarkLines looks for remarks that fill the beginning of a text, as in files of genes and variants, which can have
// thousands. It returns the number and the length of those lines that need not be examined: all but the last, which may
// be the header. more says that the text ends with them, so that the table is below it.
func remarkLines(text []byte) (lines int64, size int, more bool) {
	const kept = 3
	var ends []int
	at := 0
	for at < len(text) && text[at] == '#' {
		line, _, whole := bytes.Cut(text[at:], []byte{'\n'})
		if whole && !isRemark(string(bytes.TrimRight(line[:min(len(line), 2)], "\r"))) {
			break // "#tag" can be a header or a record
		}
		at += len(line)
		if whole {
			at++
			ends = append(ends, at)
		}
	}
	if n := len(ends) - kept; n > 0 {
		lines, size = int64(n), ends[n-1]
	}
	return lines, size, at == len(text) && lines > 0
}

// readHead reads the beginning of a text or, if that has only remarks, as much below them. It sets o.above.
func readHead(in io.Reader, o *Options) ([]byte, error) {
	head, n := make([]byte, headSize), 0
	for {
		more, err := io.ReadFull(in, head[n:])
		n += more
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, err
		}
		lines, size, below := remarkLines(head[:n])
		if err != nil || !below || o.HeaderLine > 0 {
			return head[:n], nil
		}
		o.above += lines
		n = copy(head, head[size:n])
	}
}

// findRemarks notes whether there are comments above the header, which is row at.
func (d *dialect) findRemarks(g *grid, at int) {
	for _, r := range g.rows[:at] {
		d.fenced = d.fenced || isFence([]byte(r.cells[0]))
		if strings.HasPrefix(r.cells[0], "#") {
			d.hashes = true
			d.padded = d.padded || r.filled == 1 && len(r.cells) > 1
		}
	}
}
