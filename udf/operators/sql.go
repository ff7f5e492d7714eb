package operators

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
)

// Expressions may use some of SQL's operators: = <> AND OR NOT IN (...) IS NULL. rewriteSQL replaces them by those of
// the expression language before the expression is parsed. It does so only where the parser would fail otherwise: a
// word in the position of an operator can't be a field.
//
// Integers that don't fit into 64 bits become floats, see large.go.
//
// NOT is the exception: the parser would take "not a == 1" for "(not a) == 1". SQL negates the comparison, so
// rewriteSQL puts it in parentheses. For booleans both mean the same.
//
// Two SQL operators are refused, with an error that shows what to write instead: LIKE, because its meaning differs
// between dialects, and BETWEEN, because a rewrite would have to repeat its operand.

// rewritten is an expression in the form that the parser takes, with the original position of each character.
type rewritten struct {
	text []rune
	from []int
	is   []int // positions in text of the == and != that stand for IS and IS NOT
}

// column returns the original column of a character of the rewritten text, counted from 1.
func (s *rewritten) column(at int) int {
	if at < len(s.from) {
		return s.from[max(at, 0)] + 1
	}
	if len(s.from) == 0 {
		return 1
	}
	return s.from[len(s.from)-1] + 2 + at - len(s.from)
}

// token is a word, a number, a quoted text or an operator sign.
type token struct {
	kind       tokenKind
	begin, end int // in characters
	text       string
}

type tokenKind uint8

const (
	tokenSign tokenKind = iota
	tokenWord
	tokenNumber
	tokenText
)

// tokens splits an expression into tokens. It knows only enough of the language to tell words from quoted texts and
// comments.
func tokens(s []rune) (list []token) {
	for i := 0; i < len(s); {
		begin, kind := i, tokenSign
		switch c := s[i]; {
		case unicode.IsSpace(c):
			i++
			continue
		case c == '\'' || c == '"' || c == '`':
			for i++; i < len(s) && s[i] != c; i++ {
				if s[i] == '\\' && c != '`' {
					i++
				}
			}
			i, kind = min(i+1, len(s)), tokenText
		case c == '/' && i+1 < len(s) && (s[i+1] == '/' || s[i+1] == '*'):
			i = endOfComment(s, i)
			continue
		case isWordRune(c):
			for i < len(s) && (isWordRune(s[i]) || s[i] == '.' && s[begin] <= '9') {
				i++
			}
			kind = tokenWord
			if unicode.IsDigit(c) {
				kind = tokenNumber
			}
		default:
			i++
			if i < len(s) && slices.Contains([]string{"==", "!=", "<=", ">=", "<>", "&&", "||", "??", "?.", "**", ".."}, string(s[begin:i+1])) {
				i++
			}
		}
		list = append(list, token{kind, begin, i, string(s[begin:i])})
	}
	return list
}

func isWordRune(c rune) bool {
	return c == '_' || c == '$' || unicode.IsLetter(c) || unicode.IsDigit(c)
}

func endOfComment(s []rune, i int) int {
	end := "\n"
	if s[i+1] == '*' {
		end = "*/"
	}
	if n := strings.Index(string(s[i+2:]), end); n >= 0 {
		return i + 2 + len([]rune(string(s[i+2:])[:n])) + len(end)
	}
	return len(s)
}

// operatorWords are the operators that are words. The parser accepts only this spelling of them.
var operatorWords = []string{"and", "or", "not", "in", "contains", "matches", "startsWith", "endsWith"}

func operatorWord(word string) string {
	if i := slices.IndexFunc(operatorWords, func(w string) bool { return strings.EqualFold(w, word) }); i >= 0 {
		return operatorWords[i]
	}
	return ""
}

// sqlRewriter rewrites one expression.
type sqlRewriter struct {
	source []rune
	tokens []token
	edits  map[int]string // replacement texts, by the index of the token
	after  map[int]string // parentheses that are added behind a token
	is     map[int]bool   // the tokens that are IS
}

// rewriteSQL replaces SQL operators by those of the expression language. If it can't, the error says what to write
// instead.
func rewriteSQL(source string) (*rewritten, error) {
	p := sqlRewriter{source: []rune(source), edits: map[int]string{}, after: map[int]string{}, is: map[int]bool{}}
	p.tokens = tokens(p.source)
	if len(p.tokens) > 0 && p.tokens[0].text == "let" {
		return p.joined(), nil // let contains a = that must stay; the compiler refuses let itself
	}
	var negations []int
	operand := false // the previous token ends an operand, so an operator must follow
	for i := 0; i < len(p.tokens); i++ {
		t := p.tokens[i]
		if t.kind != tokenWord || i > 0 && p.tokens[i-1].text == "." {
			switch t.text {
			case "=":
				p.edits[i] = "=="
			case "<>":
				p.edits[i] = "!="
			}
			if t.kind == tokenNumber && isLarge(t.text) {
				p.edits[i] = t.text + asFloat
			}
			if t.kind == tokenText && t.text[0] != '`' {
				if joined := joinSurrogates(t.text); joined != t.text {
					p.edits[i] = joined
				}
			}
			if t.text == "!" && !operand {
				negations = append(negations, i)
			}
			operand = t.kind != tokenSign || t.text == ")" || t.text == "]"
			continue
		}
		if !operand {
			word := operatorWord(t.text)
			if word == "not" && p.beginsOperand(i+1) {
				p.edits[i] = word
			} else {
				operand = word == "" || word != t.text // a field may be named IN
			}
			if word == "not" && !operand {
				negations = append(negations, i)
			}
			continue
		}
		last, err := p.operator(i)
		if err != nil {
			return nil, err
		}
		i, operand = last, p.isOneOf(last, "null", "true", "false")
	}
	for _, i := range negations {
		p.negate(i)
	}
	return p.joined(), nil
}

// escapes matches an escaped backslash, or the two escapes of a UTF-16 surrogate pair.
var escapes = regexp.MustCompile(`\\\\|\\u(?i:d[89ab][0-9a-f]{2})\\u(?i:d[c-f][0-9a-f]{2})`)

// joinSurrogates replaces each escaped surrogate pair in a quoted text by its character. JSON encoders write characters
// above U+FFFF in this way, and the parser would turn each half into U+FFFD.
func joinSurrogates(quoted string) string {
	return escapes.ReplaceAllStringFunc(quoted, func(pair string) string {
		if pair == `\\` {
			return pair
		}
		high, _ := strconv.ParseUint(pair[2:6], 16, 16)
		low, _ := strconv.ParseUint(pair[8:], 16, 16)
		return string(utf16.DecodeRune(rune(high), rune(low)))
	})
}

// negate puts the comparison that follows a NOT in parentheses: everything up to the next AND, OR or similar operator.
func (p *sqlRewriter) negate(not int) {
	if not > 0 && !slices.Contains([]string{"(", "and", "or", "&&", "||", "not", "!", "?", ":"}, p.operatorAt(not-1)) {
		return // it is an operand, as in a == not b
	}
	depth := 0
	compares := false
	last := not
scan:
	for i := not + 1; i < len(p.tokens); i++ {
		switch word := p.operatorAt(i); word {
		case "(", "[", "{":
			depth++
		case ")", "]", "}":
			depth--
			if depth < 0 {
				break scan
			}
		case "and", "or", "&&", "||", "?", ":", "|", ",", ";":
			if depth == 0 {
				break scan
			}
		default:
			compares = compares || depth == 0 && slices.Contains(comparisons, word)
		}
		last = i
	}
	if end := p.tokens[last]; compares && (end.kind != tokenSign || end.text == ")" || end.text == "]") {
		p.after[not] = "("
		p.after[last] += ")"
	}
}

// operatorAt returns the sign or the word of an operator in the form that the parser takes, or "" for an operand.
func (p *sqlRewriter) operatorAt(i int) string {
	if edit, ok := p.edits[i]; ok {
		return edit
	}
	if p.tokens[i].kind == tokenSign {
		return p.tokens[i].text
	}
	return ""
}

// operator rewrites a word in the position of an operator. It returns the index of the last token that belongs to the
// operator.
func (p *sqlRewriter) operator(i int) (last int, err error) {
	word := p.tokens[i].text
	if known := operatorWord(word); known != "" {
		p.edits[i] = known
		if known == "not" && p.isOneOf(i+1, "like", "ilike", "between") {
			return i, p.refuse(i, i+1)
		}
		if known == "not" && i+1 < len(p.tokens) {
			if second := operatorWord(p.tokens[i+1].text); second != "" {
				i, known = i+1, second
				p.edits[i] = second
			}
		}
		if known == "in" {
			p.list(i + 1)
		}
		return i, nil
	}
	switch strings.ToLower(word) {
	case "is":
		p.edits[i], p.is[i] = "==", true
		last = i
		if p.isOneOf(i+1, "not") {
			last++
			p.edits[i], p.edits[last] = "!=", ""
		}
		if p.isOneOf(last+1, "null", "true", "false") {
			last++
			p.edits[last] = strings.ToLower(p.tokens[last].text)
		}
		return last, nil
	case "like", "ilike", "between":
		return i, p.refuse(i, i)
	}
	return i, nil // the parser will report the error
}

func (p *sqlRewriter) isOneOf(i int, words ...string) bool {
	return i < len(p.tokens) && slices.Contains(words, strings.ToLower(p.tokens[i].text))
}

func (p *sqlRewriter) beginsOperand(i int) bool {
	return i < len(p.tokens) && (p.tokens[i].kind != tokenSign || p.tokens[i].text == "(")
}

// list replaces the parentheses around the constants after "in" by brackets.
func (p *sqlRewriter) list(open int) {
	if open+1 >= len(p.tokens) || p.tokens[open].text != "(" || p.tokens[open+1].text == "[" {
		return
	}
	for i := open + 1; i < len(p.tokens); i++ {
		switch p.tokens[i].text {
		case "(", "[":
			return
		case ")":
			p.edits[open], p.edits[i] = "[", "]"
			return
		}
	}
}

// refuse returns the error that says what to write instead of x LIKE 'a%' and x BETWEEN 1 AND 2. from is the first
// token of the operator, which may be NOT, and at is its main word.
func (p *sqlRewriter) refuse(from, at int) error {
	word := strings.ToLower(p.tokens[at].text)
	operand := "x"
	if before := p.tokens[from-1]; before.kind == tokenWord {
		operand = before.text
	}
	not := ""
	if from != at {
		not = "not "
	}
	low, high := "1", "9"
	if at+3 < len(p.tokens) && strings.EqualFold(p.tokens[at+2].text, "and") {
		low, high = p.tokens[at+1].text, p.tokens[at+3].text
	}
	hint := fmt.Sprintf("%s >= %s and %s <= %s", operand, low, operand, high)
	if not != "" {
		hint = "not (" + hint + ")"
	}
	if word != "between" {
		if word == "ilike" {
			operand = "lower(" + operand + ")"
		}
		form := "contains 'text'"
		if at+1 < len(p.tokens) && p.tokens[at+1].kind == tokenText {
			form = likeForm(strings.Trim(p.tokens[at+1].text, "'\"`"))
		}
		if same, ok := strings.CutPrefix(form, "== "); ok && not != "" {
			form, not = "!= "+same, ""
		}
		hint = operand + " " + not + form
	}
	return &ExpressionError{
		Expression: string(p.source), Column: p.tokens[at].begin + 1,
		Reason: fmt.Sprintf("there is no %s; write %s", strings.ToUpper(word), hint),
	}
}

// likeForm returns the operator and the text that are equivalent to a LIKE pattern.
func likeForm(pattern string) string {
	inner := strings.Trim(pattern, "%")
	begins, ends := strings.HasPrefix(pattern, "%"), strings.HasSuffix(pattern, "%")
	switch {
	case strings.ContainsAny(inner, "%_"):
		return "matches '^" + strings.NewReplacer("%", ".*", "_", ".", ".", "[.]").Replace(pattern) + "$'"
	case begins && ends:
		return "contains '" + inner + "'"
	case begins:
		return "endsWith '" + inner + "'"
	case ends:
		return "startsWith '" + inner + "'"
	}
	return "== '" + inner + "'"
}

// joined returns the source with its edits applied.
func (p *sqlRewriter) joined() *rewritten {
	out := &rewritten{}
	add := func(text []rune, at, step int) {
		for i, c := range text {
			out.text, out.from = append(out.text, c), append(out.from, at+i*step)
		}
	}
	at := 0
	for i, t := range p.tokens {
		if edit, ok := p.edits[i]; ok {
			add(p.source[at:t.begin], at, 1)
			if p.is[i] {
				out.is = append(out.is, len(out.text))
			}
			add([]rune(edit), t.begin, 0)
			at = t.end
		}
		if more, ok := p.after[i]; ok {
			add(p.source[at:t.end], at, 1)
			add([]rune(more), t.end-1, 0)
			at = t.end
		}
	}
	add(p.source[at:], at, 1)
	return out
}
