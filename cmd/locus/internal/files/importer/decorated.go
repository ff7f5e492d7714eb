package importer

import (
	"bytes"
	"regexp"
)

// decorated matches numbers as people and spreadsheets write them: $12.50, +.5, 3.5- and (3.5). A column of such values
// stays text unless the user says that it holds numbers: whether 7% means 7 or 0.07 can't be known.
var decorated = regexp.MustCompile(`^(?:[-+]?(?:[$€£¥] ?[0-9][0-9.,]*|\.[0-9]+)|[0-9][0-9.,]* ?[-%$€£¥]|\([$€£¥]? ?[0-9][0-9.,]*\))$`)

// cutDigits matches a number of more than 11 digits as spreadsheets show and save it, with digits lost: 1.23457E+15.
var cutDigits = regexp.MustCompile(`^-?[0-9]\.[0-9]{2,5}E\+[1-9][0-9]$`)

// undecorate returns the plain number, with a minus sign in front if it is negative, and the sign of its currency.
func undecorate(text []byte) (plain []byte, currency string) {
	text = bytes.TrimSpace(text)
	if !decorated.Match(text) {
		return text, ""
	}
	negative := text[0] == '-' || text[0] == '(' || text[len(text)-1] == '-'
	text = bytes.Trim(text, "+-() ")
	for _, sign := range []string{"$", "€", "£", "¥"} {
		if rest := bytes.Trim(text, sign); len(rest) < len(text) {
			text, currency = bytes.TrimSpace(rest), sign
		}
	}
	if negative {
		text = append([]byte{'-'}, text...)
	}
	return text, currency
}
