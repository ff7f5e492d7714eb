package main

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/cmd/locus/internal/prompt"
)

// The checks here refuse commands that would do something else than their author sees. Whatever "delete" does not understand is
// a key to it.

// checkEncoding refuses a command of a script or a transaction that is not text in UTF-8.
func checkEncoding(command string) error {
	const other = "other bytes need --hex or --file"
	switch {
	case !utf8.ValidString(command):
		return errors.New("the text is not UTF-8: save the commands in that encoding; " + other)
	case strings.Contains(command, "\x00"):
		return errors.New("the text has a zero byte: save the commands in UTF-8; " + other)
	case strings.Contains(command, "\r"): // it counts as a space: "delete a\rdelete b" would delete the key "delete"
		return errors.New("a carriage return is within the line: end lines with LF or CRLF; " + other)
	}
	return nil
}

// checkWords refuses a line with characters that may be meant as text or as syntax.
func checkWords(line prompt.Line) error {
	switch {
	case line.Lookalike != nil:
		return lookalikeError(*line.Lookalike)
	case line.Operator != "":
		return operatorError(line.Operator)
	case line.Stray:
		return wrongUse(errors.New(`a quote or backslash within a word would be lost: quote the word, as in "O'Brien", '{"a":1}' or 'C:\new'`))
	}
	return nil
}

func lookalikeError(l prompt.Lookalike) error {
	text := [...]string{
		prompt.Space:         "the special space %U: replace it with a plain one",
		prompt.Invisible:     "the invisible character %U: remove it",
		prompt.QuotationMark: "the typographic quote %U: replace it with a plain one",
		prompt.Dash:          "the typographic dash %U: write flags with plain dashes",
	}[l.Kind]
	return wrongUse(fmt.Errorf("the word %.60q has %s, or put the word into plain quotes if it is meant as text", l.Word, fmt.Sprintf(text, l.Char)))
}

// operatorError says what to write instead of an operator of other shells. Such a word is not taken for text: otherwise
// "delete a # b" would delete three keys.
func operatorError(word string) error {
	cure := "write one command a line"
	switch {
	case strings.HasPrefix(word, "#"):
		cure = `begin a comment with "# "`
	case strings.ContainsAny(word, "<>"):
		cure = `write an answer to a file with "| cat > FILE", at a terminal`
	}
	return wrongUse(fmt.Errorf("%q needs quotes to be text: %s, or write %s", word, cure, prompt.Quote(word)))
}

// checkKeysLikeFlags refuses a list of keys in which one is a flag of the command, written with typographic dashes.
func checkKeysLikeFlags(c *cobra.Command, keys []string) error {
	for _, key := range keys {
		dash, name := prompt.LikeFlag(key)
		if dash != 0 && len(keys) > 1 && (c.Flags().Lookup(name) != nil || len(name) == 1 && c.Flags().ShorthandLookup(name) != nil) {
			return fmt.Errorf("%q looks like a flag, but has the typographic dash %U: write plain dashes, or name such a key alone", key, dash)
		}
	}
	return nil
}
