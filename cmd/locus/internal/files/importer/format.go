package importer

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

// Format is how records are written in a file.
type Format string

// The formats. Auto detects the format from the beginning of the text.
const (
	Auto  Format = ""
	CSV   Format = "csv"
	JSON  Format = "json"
	Lines Format = "lines"
)

// formatNames maps the names that users know to formats.
var formatNames = map[string]Format{
	"": Auto, "auto": Auto, "csv": CSV, "tsv": CSV, "tab": CSV, "json": JSON, "jsonl": JSON, "ndjson": JSON, "lines": Lines, "text": Lines, "txt": Lines, "log": Lines,
}

// Validate refuses a name that is not that of a format of this package.
func (f Format) Validate() error {
	_, err := parseFormat(f)
	return err
}

// parseFormat returns the format with a name.
func parseFormat(f Format) (Format, error) {
	if known, ok := formatNames[strings.ToLower(string(f))]; ok {
		return known, nil
	}
	return Auto, fmt.Errorf("format %q is neither %q nor %q nor %q", f, CSV, JSON, Lines)
}

var (
	// logLine matches a line that begins with a time and continues with words, as programs, syslog and web servers
	// write it. No header begins like that, and in a table a separator follows the time.
	logLine = regexp.MustCompile(`^(?:<\d{1,3}>(?:1 )?)?\[?(?:` +
		`\d{4}[-/]\d\d[-/]\d\d[T _]\d\d:\d\d(?::\d\d)?(?:[.,]\d{3,9})?(?:Z| ?[+-]\d\d:?\d\d| UTC)?` +
		`|(?:(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun) )?(?:Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec) [ \d]?\d \d\d:\d\d:\d\d(?:\.\d+)?(?: \d{4})?` +
		`)\]?:? +[^\s,;|]`)
	// accessLine matches the common log format of web servers.
	accessLine = regexp.MustCompile(`^\S+ \S+ \S+ \[\d\d/[A-Z][a-z][a-z]/\d{4}:\d\d:\d\d:\d\d [+-]\d{4}\] "`)
	// csvLogLine matches a record of PostgreSQL's csvlog, where a separator follows the time zone.
	csvLogLine = regexp.MustCompile(`^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3} [A-Z]{2,5},`)
	// otherLine matches logs of the Linux kernel, of Kubernetes, in logfmt, and of web servers in the W3C format.
	otherLine = regexp.MustCompile(`^(?:\[ *\d+\.\d{6}\] \S|[IWEF]\d{4} \d\d:\d\d:\d\d\.\d+ |(?:time|ts|level|msg)=(?:"[^"]*"|\S+) \w+=|#(?:Software|Version|Fields): \S)`)
	// levelLine matches a line that begins with a log level in brackets.
	levelLine = regexp.MustCompile(`^\[ ?(?i:trace|debug|info|notice|warn|warning|error|fatal|critical) ?\]:? `)
	// leveled matches a line that begins with a log level in capitals, as Python's logging writes it.
	leveled = regexp.MustCompile(`^(?:TRACE|DEBUG|INFO|NOTICE|WARN|WARNING|ERROR|FATAL|CRITICAL)(?::| +[^ ,;|\t])`)
	// timed matches a line with a date and a time somewhere.
	timed = regexp.MustCompile(`\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d`)
)

// formatOf detects the format from the beginning of a text.
func formatOf(head []byte) (Format, error) {
	text := bytes.TrimLeft(head, " \t\r\n"+byteOrderMark)
	if len(text) == 0 {
		return CSV, nil
	}
	if block, rest, ok := bytes.Cut(text, []byte{'\n'}); ok && bytes.HasPrefix(block, []byte(fence)) {
		return formatOf(rest)
	}
	if err := checkSQL(text); err != nil {
		return Auto, err
	}
	first, _, _ := bytes.Cut(bytes.ReplaceAll(text[:min(len(text), 1000)], []byte{'\r'}, []byte{'\n'}), []byte{'\n'})
	switch {
	case csvLogLine.Match(first) || isHive(text):
		return CSV, nil
	case logLine.Match(first) || accessLine.Match(first) || levelLine.Match(first) || otherLine.Match(first):
		return Lines, nil
	case text[0] == '{':
		return JSON, nil
	case bytes.HasPrefix(text, []byte("//")) || bytes.HasPrefix(text, []byte("/*")):
		return formatBelowComment(text)
	case text[0] == '[':
		if next := bytes.TrimLeft(text[1:], " \t\r\n"); len(next) == 0 || bytes.IndexByte([]byte(`{["]-0123456789tfn/#`), next[0]) >= 0 {
			return JSON, nil
		}
		return Auto, errors.New("the file begins with '[' but is not a JSON array: --format csv or --format lines says what it is")
	}
	if page := strings.ToLower(string(first[:min(len(first), 14)])); strings.HasPrefix(page, "<?xml") || strings.HasPrefix(page, "<!doctype html") ||
		strings.HasPrefix(page, "<html") || strings.HasPrefix(page, "<table") {
		return Auto, errors.New("the file is XML or a web page, though its name may say otherwise: open it in a spreadsheet and save it as CSV")
	}
	if bytes.HasPrefix(text, []byte("┌")) || bytes.HasPrefix(text, []byte("╭")) || bytes.HasPrefix(text, []byte("╔")) {
		return Auto, errors.New("the file is a table that was drawn with lines for a screen: export the data as CSV")
	}
	if isLog(text) {
		return Lines, nil
	}
	return CSV, nil
}

// isLog says whether a text that is no regular table is a log, or another list of lines of the same form. Read as a
// table it would lose its first line, which would name the column. The first line tells by its level or time, or by the
// shape that at least half of the lines after it have too: "root:x:0:" above "daemon:x:1:".
func isLog(text []byte) bool {
	const most = 20 // lines after the first
	lines := bytes.FieldsFunc(text[:min(len(text), headSize)], func(c rune) bool { return c == '\n' || c == '\r' })
	if len(lines) == 0 || kindOf(string(lines[0])) != nameLike || lines[0][0] == '"' {
		return false
	}
	lines = lines[:min(len(lines), most+1)]
	first, shape := lines[0], shapeOf(string(lines[0]))
	same, alike := 0, 0
	for _, line := range lines[1:] {
		if leveled.Match(first) && leveled.Match(line) || timed.Match(first) && timed.Match(line) {
			same++
		}
		if marks(shape, shapeOf(string(line))) >= 2 {
			alike++
		}
	}
	after := len(lines) - 1
	marked := (leveled.Match(first) || timed.Match(first)) && 2*same >= after
	if !marked && (alike == 0 || 2*alike < after) {
		return false
	}
	g, err := bestGrid(beginning{text: text[:min(len(text), headSize)], most: maxGridRows}, separators, doubledQuotes)
	return g.width < 2 && err == nil || marked && leveled.Match(first) && g.odd > 0 // the messages differ in commas
}

// marks counts the punctuation marks in the common beginning of two shapes, except for those that names have too.
func marks(a, b string) int {
	n := 0
	for i := 0; i < min(len(a), len(b)) && a[i] == b[i]; i++ {
		if strings.IndexByte("a0 _-.#()", a[i]) < 0 && a[i] < utf8.RuneSelf {
			n++
		}
	}
	return n
}
