package evidence

import (
	"fmt"
	"io"
	"strconv"
	"text/scanner"
)

// lexer splits EDN into tokens. It keeps its first error, and its results mean nothing after that.
type lexer struct {
	source scanner.Scanner
	token  string           // the next token; empty at the end of the file
	at     scanner.Position // of the token that was consumed last
	err    error
}

func newLexer(name string, r io.Reader) *lexer {
	x := &lexer{}
	x.source.Init(r)
	x.source.Filename, x.source.Mode = name, scanner.ScanIdents|scanner.ScanStrings
	x.source.Whitespace |= 1 << ','
	x.source.IsIdentRune = func(c rune, _ int) bool { return c >= '0' && c <= ':' || c >= 'a' && c <= 'z' }
	x.source.Error = func(s *scanner.Scanner, problem string) {
		if x.err == nil {
			x.err = fmt.Errorf("%s:%d: the file is damaged or is not a history: %s", name, max(s.Line, 1), problem)
		}
	}
	x.next()
	return x
}

func (x *lexer) next() string {
	token := x.token
	x.at = x.source.Position
	x.source.Scan()
	x.token = x.source.TokenText()
	return token
}

// take consumes the next token if it is the given one.
func (x *lexer) take(token string) bool { return x.token == token && x.next() == token }

func (x *lexer) expect(want string) {
	if token := x.next(); token != want {
		x.unexpected(token, strconv.Quote(want))
	}
}

func (x *lexer) number(bits int) uint64 {
	token := x.next()
	n, err := strconv.ParseUint(token, 10, bits)
	if err != nil {
		x.unexpected(token, "a number")
	}
	return n
}

// count reads a number that is small enough to be added to another.
func (x *lexer) count() int { return int(x.number(62)) }

func (x *lexer) text() string {
	token := x.next()
	s, err := strconv.Unquote(token)
	if err != nil {
		x.unexpected(token, "a string")
	}
	return s
}

func (x *lexer) unexpected(token, want string) {
	x.require(token != "", "the file is empty or truncated: it lacks the :end of the history")
	x.require(false, fmt.Sprintf("this is not a history of \"locus check\": expected %s, found %.40q", want, token))
}

func (x *lexer) require(ok bool, problem string) {
	if !ok && x.err == nil {
		x.err = fmt.Errorf("%s:%d: %s", x.source.Filename, max(x.at.Line, 1), problem)
	}
}
