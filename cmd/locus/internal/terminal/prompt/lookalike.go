package prompt

import (
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Lookalike is a character that word processors and web pages write in place of syntax, or that can't be seen.
type Lookalike struct {
	Char rune
	Word string // the word that contains it
}

// isLookalike is the rule for pasted text: a character is suspect if it can't be seen, or if it resembles a quote or a
// dash and stands where that would be syntax. Split applies it to unquoted text, and Pasted to arguments.
func isLookalike(beginning string, r rune) bool {
	switch {
	case unicode.In(r, unicode.Pi, unicode.Pf) || strings.ContainsRune("„‚＂＇", r):
		return beginning == "" || strings.HasPrefix(beginning, "-") && strings.HasSuffix(beginning, "=")
	case isDash(r):
		return r != '-' && (beginning == "" || beginning == "-" || beginning == "--")
	}
	return unicode.IsSpace(r) || isInvisible(beginning, r)
}

// likeFlag matches a few dashes of any kind and a letter. Other words that begin with a dash, such as −5, are text.
var likeFlag = regexp.MustCompile(`^[\p{Pd}−ー]{1,4}[a-z]`)

// breakInComment finds a line or page break in a comment. What follows it looks like a command, but would not run.
func breakInComment(comment string) *Lookalike {
	for _, r := range comment {
		if strings.ContainsRune("\v\f\u0085\u2028\u2029", r) {
			return &Lookalike{r, comment}
		}
	}
	return nil
}

// isInvisible says whether a character has no effect that can be seen behind the beginning of a word.
func isInvisible(beginning string, r rune) bool {
	const (
		mongolianVowelSeparator = 0x180e
		firstTag                = 0xe0020
		lastTag                 = 0xe007f
	)
	if unicode.In(r, unicode.Join_Control, unicode.Variation_Selector) || r == mongolianVowelSeparator || firstTag <= r && r <= lastTag {
		last, size := utf8.DecodeLastRuneInString(beginning) // these shape emoji and the letters of some scripts
		return size == 0 || size == 1 && unicode.IsLetter(last)
	}
	return unicode.In(r, unicode.Cf, unicode.Other_Default_Ignorable_Code_Point) && !unicode.Is(unicode.Prepended_Concatenation_Mark, r)
}

// isDash says whether a character looks like a hyphen. The last one is what Japanese keyboards type for it.
func isDash(r rune) bool { return unicode.Is(unicode.Dash, r) || r == 'ー' }

// Pasted returns the first lookalike of an argument, or nil. The argument may have been quoted, so after its first
// character only those count that may hide the end of a word: at the very end, or before a dash.
func Pasted(word string) *Lookalike {
	for i, r := range word {
		if !isLookalike(word[:i], r) {
			continue
		}
		next, size := utf8.DecodeRuneInString(word[i+utf8.RuneLen(r):])
		if i == 0 || r != ' ' && !unicode.IsPunct(r) && !isDash(r) && (size == 0 || isDash(next)) {
			return &Lookalike{r, word}
		}
	}
	return nil
}
