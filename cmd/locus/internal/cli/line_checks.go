package cli

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/prompt"
)

// maxCommandLines bounds the lines of one command. It is split anew with each of them, so a forgotten quote in a large input
// would take quadratic time.
const maxCommandLines = 1000

var likeCommand = regexp.MustCompile(`(?i)^\s*(locus\s+)?(put|delete)\s+\S`)

// ReadCommand reads the lines of one command of a script or a transaction. It returns io.EOF if there is none. After any other error
// nobody knows where the command ends, so no later line may run.
func ReadCommand(next func() (string, error)) (line prompt.Line, err error) {
	var lines []string
	for len(lines) == 0 || line.Open && CheckWords(line) == nil {
		text, err := next()
		switch {
		case errors.Is(err, io.EOF) && line.Open:
			return line, Usage(errors.New("a quote is not closed, or the input ends after a backslash"))
		case err != nil:
			return line, err
		case len(lines) == maxCommandLines:
			return line, Usage(fmt.Errorf("a quote is not closed within %d lines; longer values need --file", maxCommandLines))
		}
		if err := checkEncoding(text); err != nil {
			return line, &inputError{err}
		}
		lines = append(lines, text)
		line = prompt.Split(strings.Join(lines, "\n"))
	}
	// A script may have been generated from data, and data must not be able to run programs.
	if line.HasPipe {
		return line, Usage(errors.New(`"|" needs quotes to be text: write '|'; it sends output to a program only at a terminal`))
	}
	// Two apostrophes, as in 'tis and 'twas, would make a value of all commands between them.
	if i := slices.IndexFunc(lines[1:], likeCommand.MatchString); i >= 0 {
		return line, Usage(fmt.Errorf("a quote or backslash continues into %.40q, which looks like a command: put a word with an apostrophe into "+
			"double quotes, or use --file for such a value", lines[1+i]))
	}
	return line, CheckWords(line)
}

// checkEncoding refuses a line of a script or a transaction that is not text in UTF-8.
func checkEncoding(line string) error {
	const other = "other bytes need --hex or --file"
	switch {
	case !utf8.ValidString(line):
		return errors.New("the text is not UTF-8: save the commands in that encoding; " + other)
	case strings.Contains(line, "\x00"):
		return errors.New("the text has a zero byte: save the commands in UTF-8; " + other)
	case strings.Contains(line, "\r"): // it counts as a space: "delete a\rdelete b" would delete the key "delete"
		return errors.New("the line contains a carriage return: end lines with LF or CRLF; " + other)
	}
	return nil
}

// CheckWords refuses a line with characters that may be meant as text or as syntax.
func CheckWords(line prompt.Line) error {
	switch {
	case line.Lookalike != nil:
		return lookalikeError(line.Lookalike, "put the word in plain quotes")
	case line.Stray:
		return Usage(errors.New(`a quote or backslash within a word would be lost: quote the word, as in "O'Brien", '{"a":1}' or 'C:\new'`))
	}
	return nil
}

// lookalikeError rejects a pasted word. The remedy says how to pass it anyway.
func lookalikeError(l *prompt.Lookalike, remedy string) error {
	return Usage(fmt.Errorf("%.60q contains the typographic or invisible character %U: retype it or, if it is intended, %s",
		l.Word, l.Char, remedy))
}

// OperatorError says what to write instead of an operator of other shells. Such a word is not taken for text: otherwise
// "delete a # b" would delete three keys.
func OperatorError(word string) error {
	cure := "write one command per line"
	switch {
	case strings.HasPrefix(word, "#"):
		cure = `begin a comment with "# "`
	case strings.ContainsAny(word, "<>"):
		cure = `write output to a file with "| cat > FILE", at a terminal`
	}
	return Usage(fmt.Errorf("%q needs quotes to be text: %s, or write %s", word, cure, prompt.Quote(word)))
}

// DeletesKeys is the annotation of a command that deletes any number of keys.
const DeletesKeys = "deletes keys"

// DashAdvice is for arguments that begin with a dash. It names the flags too, because behind "--" they would be arguments.
const DashAdvice = "write all flags first, then --, then arguments that begin with a dash"

// checkPasted refuses keys that look pasted. The result of cure tells the user how to pass such a key anyway.
func checkPasted(keys []string, cure func(key string) string) error {
	for _, key := range keys {
		if l := prompt.Pasted(key); l != nil {
			return lookalikeError(l, cure(key))
		}
	}
	return nil
}
