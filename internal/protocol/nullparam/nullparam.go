// Package nullparam prevents a parameter that is null by accident from selecting the records that an operation changes.
// For example, if $keep is null, "id != $keep" is true of every record.
//
// A client replaces parameters by literals before it knows what the condition is for, and queries and watches accept
// any null. So the client adds Mark's comment to the condition, and each operation that changes data calls Check.
package nullparam

import (
	"fmt"
	"math"
	"regexp"
	"strings"

	"github.com/locuskv/locus/api"
)

var (
	equality = regexp.MustCompile(`(?i)^(==?|is)$`)
	nullTest = regexp.MustCompile(`(?i)^(\?\?|(==?|!=|<>|is|is not) (null|nil)\b)`)
	// The literal of a parameter escapes its tabs, so no value looks like a mark.
	mark = regexp.MustCompile(`/\*\t(\S+) is null \*/`)
)

// Mark returns a comment if the tokens of a condition have a parameter whose null is probably an accident, and
// otherwise "". Null is intended in "x == $p" unless that is negated, and anywhere in a condition that has
// "$p == null", "$p != null" or "$p ?? x".
//
// nulls is true for the parameters that are null, whose names include the "$". Mark may delete entries from it.
func Mark(tokens []string, nulls map[string]bool) string {
	var doubtful []string
	depth := 0
	negatedAt := math.MaxInt // the depth of the outermost negation that applies to the current token
	for i, token := range tokens {
		switch strings.ToLower(token) {
		case "(":
			depth++
		case ")":
			depth--
		case "not", "!":
			negatedAt = min(negatedAt, depth)
		case "and", "or", "&&", "||":
			if depth <= negatedAt {
				negatedAt = math.MaxInt
			}
		}
		if !nulls[token] {
			continue
		}

		following := strings.Join(tokens[i+1:min(i+4, len(tokens))], " ")
		inEquality := equality.MatchString(tokens[max(i-1, 0)]) || strings.HasPrefix(following, "=")
		if nullTest.MatchString(following) {
			delete(nulls, token)
		} else if !inEquality || negatedAt != math.MaxInt {
			doubtful = append(doubtful, token)
		}
	}

	// A null test anywhere in the condition, even after the doubtful use, has removed its parameter from nulls.
	for _, name := range doubtful {
		if nulls[name] {
			return " /*\t" + name + " is null */"
		}
	}
	return ""
}

// Check returns an *api.InvalidArgumentError if a condition has the comment from Mark.
func Check(condition string) error {
	found := mark.FindStringSubmatch(condition)
	if found == nil {
		return nil
	}
	const reason = `the parameter %s is null, so the condition may select the wrong records to change; ` +
		`give it a value, or test for that case with "%[1]s == null"`
	return &api.InvalidArgumentError{Reason: fmt.Sprintf(reason, found[1])}
}
