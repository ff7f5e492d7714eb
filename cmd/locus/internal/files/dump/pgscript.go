package dump

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"regexp"
	"strings"
)

// maxTokens bounds the tokens that are kept of a statement. A table has at most 1,600 columns.
const maxTokens = 1 << 17

// script splits the output of pg_dump into statements and the rows that follow COPY, as psql does. It follows the quoting of
// SQL, so that the body of a function is never mistaken for statements or rows.
type script struct {
	in   *bufio.Reader
	buf  []byte
	rest []byte // the part of the current line that was not scanned
	// closing ends the string or comment that the scan is in. It is empty outside of them.
	closing string
	// database is the argument of the last \connect.
	database string
	// open counts the dumps that have begun, and whose final comment has not come. That of pg_dumpall encloses others.
	open int
	// heading is the table that the last comment above rows has named.
	heading objectName

	lines int64 // the lines that were read
	// decoded says that the text is UTF-8, whatever it declares.
	decoded bool
	text    lineDecoder
}

func newScript(in io.Reader, o Options) *script {
	return &script{in: bufio.NewReaderSize(in, readBuffer), decoded: o.Decoded}
}

// line returns the next line without its end, or the first maxRecord bytes of it. For a last line without an end, the error
// is errTruncated.
func (s *script) line() (text []byte, whole bool, err error) {
	s.buf, whole = s.buf[:0], true
	s.lines++
	for {
		part, err := s.in.ReadSlice('\n')
		if whole = whole && len(s.buf)+len(part) <= maxRecord; whole {
			s.buf = append(s.buf, part...)
		}
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case len(s.buf) > 0:
			err = within(err)
		}
		// COPY escapes carriage returns, so one at the end of a line is from a conversion of the file.
		return bytes.TrimSuffix(bytes.TrimSuffix(s.buf, []byte("\n")), []byte("\r")), whole, err
	}
}

// row returns the next row after a COPY statement as line does, or io.EOF after the last.
func (s *script) row() (text []byte, whole bool, err error) {
	text, whole, err = s.line()
	if string(text) == `\.` {
		return nil, false, io.EOF
	}
	if err != nil {
		return nil, false, within(err)
	}
	text, err = s.text.decode(text, s.lines)
	if !whole { // it may end within a character, and is not imported
		return text, false, nil
	}
	return text, true, err
}

// token is a word in lower case, a name in quotes, or a punctuation mark. A string is the token "'".
type token struct {
	text   string
	quoted bool
}

// statement returns the next statement without its semicolon, or io.EOF after the last.
func (s *script) statement() (statement, error) {
	var st statement
	depth := 0 // of parentheses, and of the blocks in the body of a function that begins with BEGIN ATOMIC
	atomic := false
	for last := (token{}); ; {
		t, err := s.token()
		if err != nil && (len(st) > 0 || s.closing != "" || s.open > 0) {
			return nil, within(err)
		}
		if err != nil {
			return nil, err
		}
		switch {
		case t.quoted:
		case t.text == ";" && depth <= 0:
			return st, nil
		case t.text == "atomic" && last == token{text: "begin"} && depth == 0:
			atomic, depth = true, 1
		case t.text == "(" || atomic && t.text == "case":
			depth++
		case t.text == ")" || atomic && t.text == "end":
			depth--
		}
		last = t
		if len(st) < maxTokens {
			st = append(st, t)
		}
	}
}

// maxName bounds a token. PostgreSQL truncates names to 63 bytes.
const maxName = 256

var dollarQuote = regexp.MustCompile(`^\$(?:[\pL_][\pL\d_]*)?\$`)

func (s *script) token() (token, error) {
	var name []byte
	for {
		if len(s.rest) == 0 {
			if err := s.nextLine(); err != nil {
				return token{}, err
			}
			if s.closing == `"` && len(name) < maxName {
				name = append(name, '\n')
			}
			continue
		}
		if s.closing == "" {
			if t, ok := s.unquoted(); ok {
				return t, nil
			}
			continue
		}
		// pg_dump doubles the quotes within strings, which then count as two strings, and never escapes them otherwise.
		inside, rest, closed := bytes.Cut(s.rest, []byte(s.closing))
		s.rest = rest
		if s.closing == `"` && len(name) < maxName {
			name = append(name, inside[:min(len(inside), maxName)]...)
		}
		switch {
		case !closed:
		case s.closing == `"` && bytes.HasPrefix(rest, []byte(`"`)):
			name, s.rest = append(name[:min(len(name), maxName)], '"'), rest[1:]
		case s.closing == `"`:
			s.closing = ""
			return token{text: string(name), quoted: true}, nil
		default:
			s.closing = ""
		}
	}
}

// unquoted scans what comes next outside of quotes and comments. It returns false if that is no token.
func (s *script) unquoted() (token, bool) {
	c, n := s.rest[0], 1
	t, ok := token{text: "'"}, true
	switch {
	case isSpace(c):
		ok = false
	case bytes.HasPrefix(s.rest, []byte("--")):
		n, ok = len(s.rest), false
	case bytes.HasPrefix(s.rest, []byte("/*")):
		s.closing = "*/"
		n = 2
		ok = false
	case c == '"':
		s.closing, ok = `"`, false
	case c == '\'':
		s.closing = "'"
	case c == '$' && dollarQuote.Match(s.rest):
		s.closing = string(dollarQuote.Find(s.rest))
		n = len(s.closing)
	default:
		for isWordByte(c) && n < len(s.rest) && (isWordByte(s.rest[n]) || s.rest[n] == '$') {
			n++
		}
		t.text = strings.ToLower(string(s.rest[:min(n, maxName)]))
	}
	s.rest = s.rest[n:]
	return t, ok
}

func isWordByte(c byte) bool {
	return c == '_' || c >= 0x80 || isDigit(c) || 'a' <= c|0x20 && c|0x20 <= 'z'
}

var (
	dumpMark = regexp.MustCompile(`^-- PostgreSQL database (?:cluster )?dump( complete)?$`)
	heading  = regexp.MustCompile(`^-- Data for Name: (.*); Type: TABLE DATA; Schema: (.*); Owner:`)
	connect  = regexp.MustCompile(`^\\connect (?:.*dbname='(.*)'"|"(.*)"|(.*))$`)
)

// nextLine moves to the next line, and handles those that are not SQL.
func (s *script) nextLine() error {
	text, whole, err := s.line()
	if err != nil && !errors.Is(err, errTruncated) { // the last statement needs no line end
		return err
	}
	if !whole {
		return errLongStatement
	}
	// pg_dumpall writes comments about a database before it declares the encoding of that database.
	comment := s.closing == "" && bytes.HasPrefix(text, []byte("--"))
	text, invalid := s.text.decode(text, s.lines)
	if invalid != nil && !comment && err == nil { // a truncated line may end within a character
		return invalid
	}
	s.rest = text
	if s.closing != "" {
		return nil
	}
	if !s.decoded {
		s.text.follow(text)
	}
	if m := heading.FindSubmatch(text); m != nil {
		s.heading = objectName{s.database, string(m[2]), string(m[1])}
	}
	if m := dumpMark.FindSubmatch(text); m != nil && len(m[1]) == 0 {
		s.open++
	} else if m != nil {
		s.open--
	}
	if m := connect.FindSubmatch(text); m != nil {
		s.database = string(bytes.Join(m[1:], nil))
	}
	if bytes.HasPrefix(text, []byte(`\`)) { // a command of psql
		s.rest = nil
	}
	return nil
}

var errLongStatement = errors.New("a statement has a line of more than 8 MiB: dump the table alone with pg_dump --table, and without --inserts")

// statement is the part of a statement that was not parsed yet.
type statement []token

// take consumes some key words or punctuation marks, if all of them come next.
func (s *statement) take(words ...string) bool {
	if len(*s) < len(words) {
		return false
	}
	for i, word := range words {
		if (*s)[i] != (token{text: word}) {
			return false
		}
	}
	*s = (*s)[len(words):]
	return true
}

// skipTo consumes everything up to and including some key words. It says whether they have come.
func (s *statement) skipTo(words ...string) bool {
	for ; len(*s) > 0; *s = (*s)[1:] {
		if s.take(words...) {
			return true
		}
	}
	return false
}

// word consumes one token.
func (s *statement) word() string {
	if len(*s) == 0 {
		return ""
	}
	t := (*s)[0]
	*s = (*s)[1:]
	return t.text
}

// name consumes a name that may have a schema.
func (s *statement) name() (schema, name string) {
	name = s.word()
	if s.take(".") {
		return name, s.word()
	}
	return "", name
}

// list consumes a list in parentheses, if one comes next, and returns its elements.
func (s *statement) list() []statement {
	if !s.take("(") {
		return nil
	}
	var elements []statement
	all := *s
	from := 0
	depth := 0
	for i, t := range all {
		switch {
		case t.quoted:
		case depth == 0 && (t.text == "," || t.text == ")"):
			if i > from {
				elements = append(elements, all[from:i])
			}
			from = i + 1
			if t.text == ")" {
				*s = all[from:]
				return elements
			}
		case t.text == "(" || t.text == "[":
			depth++
		case t.text == ")" || t.text == "]":
			depth--
		}
	}
	*s = nil
	return elements
}

// names consumes a list of columns.
func (s *statement) names() []string {
	var names []string
	for _, element := range s.list() {
		names = append(names, element.word())
	}
	return names
}
