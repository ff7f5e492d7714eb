package operators

import (
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/locuskv/locus/internal/text/spelling"
)

// fieldName returns how a field is written in an expression: address.city, value["unit-price"], tags[0].
func fieldName(path []string) string {
	var b strings.Builder
	for i, name := range path {
		switch {
		case i > 0 && isPosition(name):
			b.WriteString("[" + name + "]")
		case isName(name) && (i > 0 || !isWord(name)):
			if i > 0 {
				b.WriteByte('.')
			}
			b.WriteString(name)
		default:
			if i == 0 {
				b.WriteString(valueName)
			}
			b.WriteString("[" + strconv.Quote(name) + "]")
		}
	}
	return b.String()
}

func isPosition(name string) bool {
	_, err := strconv.ParseUint(name, 10, 31)
	return err == nil
}

// isWord reports whether a name has another meaning at the beginning of an expression.
func isWord(name string) bool {
	return slices.Contains(operatorWords, name) ||
		slices.Contains([]string{keyName, valueName, "null", "nil", "true", "false", "let", "if", "else"}, name)
}

// isBareName reports whether a text that is not an expression can be the name of a field: "unit price", "2nd", "in".
func isBareName(s string) bool {
	if strings.ContainsAny(s, "'\"`()[]{}<>=!|,;*+?\\^~") || !strings.ContainsFunc(s, unicode.IsLetter) {
		return false
	}
	words := strings.Fields(s)
	return len(words) == 1 || !slices.ContainsFunc(words, func(w string) bool {
		return operatorWord(w) != "" || slices.Contains([]string{"is", "like", "between", "as", "asc", "desc", "null", "by"}, strings.ToLower(w))
	})
}

// nameAround returns the longest run of letters, digits and signs that are common in names, around a position of an
// expression.
func nameAround(s []rune, at int) string {
	inName := func(c rune) bool { return isWordRune(c) || strings.ContainsRune("-./:&%#@", c) }
	begin, end := min(max(at, 0), len(s)), min(max(at, 0), len(s))
	for begin > 0 && inName(s[begin-1]) {
		begin--
	}
	for end < len(s) && inName(s[end]) {
		end++
	}
	return string(s[begin:end])
}

const (
	// unrelated is the rank of names that have nothing in common. Lower ranks mean more similar names.
	unrelated = 100
	// maxCompared is the maximum length of names that are compared by edit distance.
	maxCompared = 64
)

// nearness ranks how similar an existing name is to one that does not exist. 0 is the best rank.
func nearness(wanted, have string) int {
	short, long := foldedName(wanted), foldedName(have)
	if short == "" || long == "" {
		return unrelated
	}
	if short == long {
		return 0
	}
	if letters := max(utf8.RuneCountInString(short), utf8.RuneCountInString(long)); letters <= maxCompared {
		if d := spelling.Distance(short, long); d <= letters/3 {
			return d
		}
	}
	if len(short) > len(long) {
		short, long = long, short
	}
	if len(short) >= 3 && strings.Contains(long, short) {
		return unrelated/2 + len(long) - len(short)
	}
	return unrelated
}

// foldedName returns a name without the differences that people overlook: case, spaces and signs.
func foldedName(s string) string {
	return strings.Map(func(c rune) rune {
		if !unicode.IsLetter(c) && !unicode.IsDigit(c) {
			return -1
		}
		return unicode.ToLower(c)
	}, s)
}
