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
	Invisible                          // anywhere in a word; those that scripts and emoji need only at its beginning
	QuotationMark                      // typographic, at the beginning of a word or of a flag's value
	Dash                               // of a word like –flag
)

// lookalike returns what is found in a word when the unquoted character r follows its beginning; nil if nothing. With quoted the
// beginning has had quotes.
func lookalike(beginning string, r rune, quoted bool) *Lookalike {
	const longestDashes = 4 * utf8.UTFMax // bounds the work for each character of a long word
	value := strings.HasPrefix(beginning, "-") && strings.HasSuffix(beginning, "=")
	switch {
	case unicode.IsSpace(r):
		return &Lookalike{Char: r, Kind: Space}
	case unicode.Is(unicode.Cf, r) && !unicode.Is(unicode.Prepended_Concatenation_Mark, r) && (beginning == "" || !joins(r)):
		return &Lookalike{Char: r, Kind: Invisible}
	case (beginning == "" || value) && (unicode.In(r, unicode.Pi, unicode.Pf) || strings.ContainsRune("„‚＂＇", r)):
		return &Lookalike{Char: r, Kind: QuotationMark}
	case !quoted && len(beginning) <= longestDashes && strings.TrimLeftFunc(beginning, isDash) == "":
		if dash, _ := LikeFlag(beginning + string(r)); dash != 0 {
			return &Lookalike{Char: dash, Kind: Dash}
		}
	}
	return nil
}

// joins says whether an invisible character is a part of words: of Persian and Indic ones, or of emoji.
func joins(r rune) bool { return unicode.Is(unicode.Join_Control, r) || 0xe0020 <= r && r <= 0xe007f }

// isDash says whether a character looks like a hyphen. The last one is what Japanese keyboards type for it.
func isDash(r rune) bool { return unicode.Is(unicode.Dash, r) || r == 'ー' }

// LikeFlag finds words that would be a flag if their dashes were plain ones. It returns the first other dash, or 0, and the
// flag's name.
func LikeFlag(word string) (dash rune, name string) {
	name = strings.TrimLeftFunc(word, isDash)
	dash, size := utf8.DecodeRuneInString(strings.TrimLeft(word[:len(word)-len(name)], "-"))
	if size == 0 || name == "" || name[0] < 'a' || name[0] > 'z' {
		return 0, ""
	}
	name, _, _ = strings.Cut(name, "=")
	return dash, name
}
