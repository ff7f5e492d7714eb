package evidence

import (
	"fmt"
	"io"
	"strconv"
	"text/scanner"
)

// keyword is a word of EDN other than nil, such as ":ok" or "true".
type keyword string

// maxDepth is how deeply a history nests: an operation, its steps, a step, a list, and a number.
const maxDepth = 5

// parser reads the part of EDN that histories use. It keeps its first error, and its results mean nothing after that.
type parser struct {
	source scanner.Scanner
	err    error
}

func newParser(name string, r io.Reader) *parser {
	p := &parser{}
	p.source.Init(r)
	p.source.Filename = name
	p.source.Mode = scanner.ScanIdents | scanner.ScanStrings
	p.source.Whitespace |= 1 << ',' // in EDN, a comma is white space
	// Both numbers and keywords are scanned as identifiers. In ASCII, the colon follows the digits.
	p.source.IsIdentRune = func(c rune, _ int) bool {
		digitOrColon := c >= '0' && c <= ':'
		letter := c >= 'a' && c <= 'z'
		return digitOrColon || letter
	}
	p.source.Error = func(_ *scanner.Scanner, problem string) { p.require(false, "the file is damaged: "+problem) }
	return p
}

// parse returns the value that begins with a token: a map[keyword]any, []any, string, uint64, keyword or nil.
func (p *parser) parse(token rune, depth int) any {
	p.require(token != scanner.EOF, "the file is empty or truncated: it lacks the :end of the history")
	switch text := p.source.TokenText(); {
	case token == '{' && depth == 1:
		fields := make(map[keyword]any)
		for t := p.source.Scan(); t != '}' && p.err == nil; t = p.source.Scan() {
			key := as[keyword](p, p.parse(t, depth+1), "key")
			fields[key] = p.parse(p.source.Scan(), depth+1)
		}
		return fields
	case token == '[' && depth > 1 && depth < maxDepth:
		var items []any
		for t := p.source.Scan(); t != ']' && p.err == nil; t = p.source.Scan() {
			items = append(items, p.parse(t, depth+1))
		}
		return items
	case token == scanner.String:
		s, err := strconv.Unquote(text)
		p.require(err == nil, "a string is malformed")
		return s
	case token != scanner.Ident:
		p.require(false, fmt.Sprintf("%s: unexpected %q", foreign, text))
	case text[0] <= '9': // the identifier begins with a digit
		n, err := strconv.ParseUint(text, 10, 64)
		p.require(err == nil, "a number is malformed or too large")
		return n
	case text != "nil":
		return keyword(text)
	}
	return nil
}

// foreign begins the message for a file that Run.Write cannot have written.
const foreign = `this is not a history of "locus check"`

// as returns a parsed value, which must have the type T.
func as[T any](p *parser, value any, name keyword) T {
	t, ok := value.(T)
	if !ok {
		p.require(false, fmt.Sprintf("%s: the %s is missing or has the wrong type", foreign, name))
	}
	return t
}

// require records a problem in the current line, unless ok is true.
func (p *parser) require(ok bool, problem string) {
	if !ok && p.err == nil {
		p.err = fmt.Errorf("%s:%d: %s", p.source.Filename, max(p.source.Line, 1), problem)
	}
}
