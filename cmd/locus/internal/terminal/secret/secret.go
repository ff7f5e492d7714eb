// Package secret recognizes tokens in text, so that one that was pasted in the wrong place is not repeated or stored.
package secret

import (
	"regexp"

	"github.com/locuskv/locus/api"
)

// token also matches a token that has lost its end.
var token = regexp.MustCompile(api.TokenPrefix + `[0-9a-f]{32,}`)

// In reports whether text contains a token.
func In(text string) bool { return token.MatchString(text) }

// Redact replaces the tokens in text.
func Redact(text string) string { return token.ReplaceAllLiteralString(text, api.TokenPrefix+"...") }
