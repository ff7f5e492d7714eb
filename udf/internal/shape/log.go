//go:build !wasip1

package shape

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"unicode"
	"unicode/utf8"
)

// Limits of the log of one call, or of one part of a run.
const (
	// MaxLogLines is how many lines a log keeps. If more are written, it keeps the first few, which show how the call
	// began, and the last ones, which show what it did before it ended.
	MaxLogLines = 32
	// MaxLogLine is the maximum length of a line in bytes. Longer lines are truncated.
	MaxLogLine = 1 << 10

	// FirstLogLines is how many of the kept lines are the first ones.
	FirstLogLines = 8
)

// CallLog is the context that a function runs under, and collects the lines that the function logs (Logf). It is safe
// for concurrent use. Lines that a goroutine writes after the call has ended are lost.
type CallLog struct {
	context.Context
	whole *CallLog // nil unless this is a Part

	used    atomic.Bool
	tallied atomic.Bool
	mu      sync.Mutex
	lines   []string // the first FirstLogLines lines, followed by a ring buffer of the last ones
	written int
	tallies []tally // at most one for each column, and one for the clock
}

// tally is a warning of the host about the call, or about some of the records.
type tally struct {
	text, example string
	records       int
	id            *int // nil unless it is from Tally
}

// Part returns a log for a part of the work. It passes everything on to l, but its Warnings are only its own.
func (l *CallLog) Part() *CallLog { return &CallLog{Context: l, whole: l} }

// Warn adds records to a warning, and calls example, unless that is nil, if the warning is new. Warnings precede the
// function's lines, and do not count for Used, so they don't prevent the caching of results. On a nil log it does nothing.
func (l *CallLog) Warn(text string, records int, example func() string) {
	if l == nil {
		return
	}
	l.whole.Warn(text, records, example)
	l.tallied.Store(true)
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(l.tallies, func(t tally) bool { return t.text == text }); i >= 0 {
		l.tallies[i].records += records
	} else if example != nil && l.whole == nil {
		l.tallies = append(l.tallies, tally{text: text, example: example(), records: records})
	} else {
		l.tallies = append(l.tallies, tally{text: text, records: records})
	}
}

// Tally is Warn for a remark that has an ID and no example. It calls describe for the text if the ID is new.
func (l *CallLog) Tally(id, records int, describe func() string) {
	if l == nil {
		return
	}
	l.whole.Tally(id, records, describe)
	l.tallied.Store(true)
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(l.tallies, func(t tally) bool { return t.id != nil && *t.id == id }); i >= 0 {
		l.tallies[i].records += records
	} else {
		l.tallies = append(l.tallies, tally{text: describe(), records: records, id: &id})
	}
}

// Warnings returns the warnings for the caller, which have no counts or examples.
func (l *CallLog) Warnings() (list []string) {
	if !l.tallied.Load() {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range l.tallies {
		if t.records > 0 {
			t.text = "in some records, " + t.text + "; the function's log has an example"
		}
		list = append(list, PlainLine(t.text))
	}
	return list
}

// HasLines reports whether Lines would return any.
func (l *CallLog) HasLines() bool { return l.Used() || l.tallied.Load() }

// Used reports whether anything was logged.
func (l *CallLog) Used() bool { return l.used.Load() }

// logKey is the context key of the CallLog.
type logKey struct{}

// Value returns the log itself for logKey, so that LogOf finds it in contexts that are derived from this one.
func (l *CallLog) Value(key any) any {
	if key == (logKey{}) {
		return l
	}
	return l.Context.Value(key)
}

// LogOf returns the log of the call that a context belongs to, or nil if it belongs to none.
func LogOf(ctx context.Context) *CallLog {
	l, _ := ctx.Value(logKey{}).(*CallLog)
	return l
}

// Write logs a text, each of its lines separately. It drops lines of the text beyond MaxLogLines. On a nil log it
// does nothing.
func (l *CallLog) Write(text string) {
	if l == nil {
		return
	}
	if example, ok := strings.CutPrefix(text, Undecodable); ok {
		l.Warn("a field cannot be decoded and is treated as missing", 1, func() string { return fmt.Sprintf("%.200s", example) })
		return
	}
	l.whole.Write(text)
	l.used.Store(true)
	l.mu.Lock()
	defer l.mu.Unlock()
	for n := 0; ; n++ {
		line, rest, more := strings.Cut(text, "\n")
		line = strings.TrimSuffix(line, "\r")
		if n == MaxLogLines {
			l.add("... (the text has more lines)")
			return
		}
		l.add(line)
		if text = rest; !more || text == "" {
			return
		}
	}
}

// ring is the size of the ring buffer of the last lines.
const ring = MaxLogLines - FirstLogLines

// add logs one line. The line is sanitized only when it is read (Lines). REQUIRES: mu is held.
func (l *CallLog) add(line string) {
	line = strings.Clone(line[:min(len(line), MaxLogLine+utf8.UTFMax)])
	if l.written < MaxLogLines {
		l.lines = append(l.lines, line)
	} else {
		l.lines[FirstLogLines+(l.written-FirstLogLines)%ring] = line
	}
	l.written++
}

// Lines returns the lines that the call has logged so far, in order. If lines were dropped, an extra line in their
// place says how many.
func (l *CallLog) Lines() []string {
	if !l.HasLines() {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	first := l.lines[:min(FirstLogLines, len(l.lines))]
	last := l.lines[len(first):]
	var gap []string
	if missing := l.written - MaxLogLines; missing > 0 {
		gap = []string{fmt.Sprintf("... (%d lines are missing)", missing)}
		oldest := (l.written - FirstLogLines) % ring
		last = slices.Concat(last[oldest:], last[:oldest])
	}
	var remarks []string
	for _, t := range l.tallies {
		if t.records > 0 {
			t.text = fmt.Sprintf("in %d of the records, %s", t.records, t.text)
		}
		if t.example != "" {
			t.text += ", for example " + t.example
		}
		remarks = append(remarks, t.text)
	}
	lines := slices.Concat(remarks, first, gap, last)
	for i := range lines {
		lines[i] = PlainLine(lines[i])
	}
	return lines
}

// PlainLine returns s as a line of at most MaxLogLine bytes that is safe to print on a terminal. Bytes that are not
// valid UTF-8, control characters, and characters that change the direction of text are written as Go escapes.
func PlainLine(s string) string {
	if len(s) <= MaxLogLine && utf8.ValidString(s) && strings.IndexFunc(s, hidden) < 0 {
		return s
	}
	var out, next []byte
	for len(s) > 0 {
		r, n := utf8.DecodeRuneInString(s)
		switch {
		case r == utf8.RuneError && n == 1:
			next = fmt.Appendf(next[:0], `\x%02x`, s[0])
		case hidden(r):
			next = strconv.AppendQuoteRune(next[:0], r)
			next = next[1 : len(next)-1]
		default:
			next = append(next[:0], s[:n]...)
		}
		if len(out)+len(next) > MaxLogLine {
			break
		}
		out, s = append(out, next...), s[n:]
	}
	return string(out)
}

func hidden(r rune) bool {
	return r != '\t' && unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) || r == '\u2028' || r == '\u2029'
}
