package prompt

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// Lookalike is a character that word processors and web pages write in place of syntax, or that can't be seen.
type Lookalike struct {
	Char rune
	Kind LookalikeKind
	Word string // that has it
}

// LookalikeKind says what a Lookalike is.
type LookalikeKind int

// The kinds of lookalikes.
const (
	Space         LookalikeKind = iota // not of ASCII, anywhere in a word
	Invisible                          // anywhere in a word; those that scripts and emoji need only at its beginning or behind a to z
	QuotationMark                      // typographic, at the beginning of a word or of a flag's value
	Dash                               // of a word like –flag
	Break                              // of a line or a page, other than LF and CR
)

// lookalike returns what is found in a word when the unquoted character r follows its beginning; nil if nothing. With quoted the
// beginning has had quotes.
func lookalike(beginning string, r rune, quoted bool) *Lookalike {
	const longestDashes = 4 * utf8.UTFMax // bounds the work for each character of a long word
	value := strings.HasPrefix(beginning, "-") && strings.HasSuffix(beginning, "=")
	switch {
	case isBreak(r):
		return &Lookalike{Char: r, Kind: Break}
	case unicode.IsSpace(r):
		return &Lookalike{Char: r, Kind: Space}
	case isInvisible(beginning, r):
		return &Lookalike{Char: r, Kind: Invisible}
	case (beginning == "" || value) && isTypographicQuote(r):
		return &Lookalike{Char: r, Kind: QuotationMark}
	case !quoted && 'a' <= r && r <= 'z' && len(beginning) <= longestDashes && strings.TrimLeftFunc(beginning, isDash) == "":
		if dash, size := utf8.DecodeRuneInString(strings.TrimLeft(beginning, "-")); size > 0 {
			return &Lookalike{Char: dash, Kind: Dash}
		}
	}
	return nil
}

func isBreak(r rune) bool { return strings.ContainsRune("\v\f\u0085\u2028\u2029", r) }

// breakInComment finds a break in a comment; nil if it has none. What follows it looks like a command, but would not run.
func breakInComment(comment string) *Lookalike {
	for _, r := range comment {
		if isBreak(r) {
			return &Lookalike{Char: r, Kind: Break, Word: comment}
		}
	}
	return nil
}

// isInvisible says whether a character has no effect that can be seen behind the beginning of a word.
func isInvisible(beginning string, r rune) bool {
	const mongolianVowelSeparator, firstTag, lastTag = 0x180e, 0xe0020, 0xe007f
	if unicode.In(r, unicode.Join_Control, unicode.Variation_Selector) || r == mongolianVowelSeparator || firstTag <= r && r <= lastTag {
		last, size := utf8.DecodeLastRuneInString(beginning) // these shape emoji and the letters of some scripts
		return size == 0 || size == 1 && unicode.IsLetter(last)
	}
	return unicode.In(r, unicode.Cf, unicode.Other_Default_Ignorable_Code_Point) && !unicode.Is(unicode.Prepended_Concatenation_Mark, r)
}

// isDash says whether a character looks like a hyphen. The last one is what Japanese keyboards type for it.
func isDash(r rune) bool { return unicode.Is(unicode.Dash, r) || r == 'ー' }

func isTypographicQuote(r rune) bool {
	return unicode.In(r, unicode.Pi, unicode.Pf) || strings.ContainsRune("„‚＂＇", r)
}

// LooksPasted says whether an argument of a command line has a character that its author may not have meant as text: a
// typographic dash or quote or a plain space at its beginning, or a special space or an invisible character at either end or
// before a dash.
func LooksPasted(word string) bool {
	behindUnseen := false
	for i, r := range word {
		unseen := unicode.IsSpace(r) || isInvisible(word[:i], r)
		if i == 0 && (unseen || isTypographicQuote(r) || isDash(r) && r != '-') || behindUnseen && isDash(r) {
			return true
		}
		behindUnseen = unseen && r != ' '
	}
	return behindUnseen
}
