package prompt

import (
	"cmp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Line is a parsed line.
type Line struct {
	Words []string
	// Open says that a quote is not closed, or that the line ends with a backslash: the next line continues this one.
	Open bool
	// Last is the byte offset of the last word, or the length of the line if it ends between words. Completion replaces
	// the text from there on.
	Last int
	// Pipe is the text after a word that is only "|": a command for the system's shell. HasPipe distinguishes an empty
	// one from none.
	Pipe    string
	HasPipe bool
	// Operator is the first word after the command that a POSIX shell would take for an operator, and not for text: >
	// file, a; and #x have such words. The user expects its effect in other shells, so the line must not run.
	Operator string
	// Stray says that a quote or a backslash was removed that is probably meant as text: O'Brien, {"a":1}, "a",1, 'it''s', C:\new.
	Stray bool
	// Lookalike is the first unquoted character that may be meant as text or as syntax, so that the line must not run.
	Lookalike *Lookalike
}

// Split parses a line as a POSIX shell does, without expanding anything. Between single quotes every character is
// literal. Between double quotes a backslash quotes a double quote, a backslash, a dollar sign, a backtick and a line
// end; outside of quotes it quotes any character. A word that is only # begins a comment, and a line that begins with #
// has no words.
func Split(line string) Line {
	if strings.HasPrefix(strings.TrimLeftFunc(line, isBlank), "#") {
		return Line{Last: len(line), Lookalike: breakInComment(line)}
	}
	s := splitter{Line: Line{Last: len(line)}, text: line}
	for i, size := 0, 0; i < len(line); i += size {
		_, size = utf8.DecodeRuneInString(line[i:])
		c := line[i : i+size] // also for bytes that are not valid UTF-8
		if !s.inWord && s.quote == 0 {
			switch word := firstWord(line[i:]); {
			case word == "|":
				s.Pipe = strings.TrimSpace(line[i+1:])
				s.HasPipe = true
				s.Last = len(line)
				return s.Line
			case word == "#":
				s.Last, s.Lookalike = len(line), cmp.Or(s.Lookalike, breakInComment(line[i:]))
				return s.Line
			case isOperator(word):
				s.operator(word)
			}
		}
		s.next(i, c)
	}
	s.Open = s.quote != 0
	if s.inWord {
		s.endWord()
	} else {
		s.Last = len(line)
	}
	return s.Line
}

// isBlank says whether a character separates words.
func isBlank(r rune) bool { return strings.ContainsRune(" \t\n\r", r) }

// firstWord returns the text before the first space.
func firstWord(line string) string {
	if end := strings.IndexFunc(line, isBlank); end >= 0 {
		return line[:end]
	}
	return line
}

// isOperator says whether a POSIX shell takes an unquoted word that begins like this for an operator or a comment.
func isOperator(word string) bool {
	switch word {
	case ";", "&", "&&", "||":
		return true
	}
	behind := strings.TrimLeft(word, "0123456789&") // 2>file, &>file
	return strings.HasPrefix(word, "#") || strings.HasPrefix(behind, ">") || strings.HasPrefix(behind, "<")
}

// special has the characters that shells and their tools escape with a backslash.
const special = "!\"#$&'()*,;<>?[\\]^`{|}~"

type splitter struct {
	Line
	text   string
	word   strings.Builder
	inWord bool
	quote  byte // the open quote: ', ", or a backslash; 0 for none
	within byte // the quote around a backslash: " or 0
	closed bool // the last character is an unquoted semicolon
	// before is the character before, if it is unquoted text of this word or has closed a quote.
	before string
}

// operator records the first operator after the command. If the command itself is unknown, that is reported instead.
func (s *splitter) operator(word string) {
	if s.Operator == "" && len(s.Words) > 0 {
		s.Operator = word
	}
}

func (s *splitter) endWord() {
	word := s.word.String()
	if s.closed {
		s.operator(word)
	}
	if s.Lookalike != nil && s.Lookalike.Word == "" {
		s.Lookalike.Word = word
	}
	s.Words = append(s.Words, word)
	s.word.Reset()
	s.inWord, s.closed = false, false
}

// next processes the character c, which is at byte i.
func (s *splitter) next(i int, c string) {
	before := s.before
	s.before = ""
	r, _ := utf8.DecodeRuneInString(c)
	switch s.quote {
	case '\\':
		needed := strings.Contains(special, c) || unicode.IsSpace(r) && (c != "\n" || s.Last == i-1)
		s.quote, s.Stray = s.within, s.Stray || s.within == 0 && !needed
		switch {
		case c == "\n": // the line continues; if the backslash would begin a word, the word has not begun yet
			s.inWord = s.within != 0 || s.Last < i-1
		case s.within == '"' && !strings.Contains("\"\\$`", c):
			s.word.WriteString(`\` + c)
		default:
			s.word.WriteString(c)
		}
		return
	case '\'':
		if c == "'" {
			s.quote, s.before = 0, c
		} else {
			s.word.WriteString(c)
		}
		return
	case '"':
		switch c {
		case `"`:
			s.quote, s.before = 0, c
		case `\`:
			s.quote, s.within = '\\', '"'
		default:
			s.word.WriteString(c)
		}
		return
	}
	if isBlank(r) {
		if s.inWord {
			s.endWord()
		}
		return
	}
	if !s.inWord {
		s.inWord, s.Last = true, i
	}
	s.closed = c == ";"
	switch c {
	case "'", `"`:
		flag := before == "=" && strings.HasPrefix(s.word.String(), "-") && !slices.Contains(s.Words, "--")
		s.quote, s.Stray = c[0], s.Stray || before == c || before != "" && !isQuote(before) && !flag
	case `\`:
		s.quote, s.within = '\\', 0
	default:
		if s.Lookalike == nil && isLookalike(s.word.String(), r) && (!isDash(r) || likeFlag.MatchString(s.text[s.Last:])) {
			s.Lookalike = &Lookalike{Char: r}
		}
		s.word.WriteString(c)
		s.before, s.Stray = c, s.Stray || isQuote(before)
	}
}

func isQuote(c string) bool { return c == "'" || c == `"` }

// Quote quotes a word so that Split returns it unchanged.
func Quote(word string) string {
	if l := Split("get " + word); slices.Equal(l.Words, []string{"get", word}) && l.Operator == "" && l.Lookalike == nil {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
