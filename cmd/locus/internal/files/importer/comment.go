package importer

import (
	"bytes"
	"errors"
)

// belowComment returns what follows the comments at the beginning of a text, which are written as in programs: /* ... */
// and // ... . It returns nothing if one of them never ends.
func belowComment(text []byte) []byte {
	for {
		text = bytes.TrimLeft(text, " \t\r\n")
		end := 0
		switch {
		case bytes.HasPrefix(text, []byte("/*")):
			end = bytes.Index(text, []byte("*/")) + len("*/")
		case bytes.HasPrefix(text, []byte("//")):
			end = bytes.IndexAny(text, "\r\n") + 1
		default:
			return text
		}
		if end <= len("*/") {
			return nil
		}
		text = text[end:]
	}
}

// commentLines returns the number of lines above a table that are such comments. A table may also begin with a path such
// as //server/folder, so a space or the line end must follow the slashes.
func commentLines(head []byte) int64 {
	text := bytes.TrimLeft(head, " \t\r\n")
	if !bytes.HasPrefix(text, []byte("/*")) && !(bytes.HasPrefix(text, []byte("//")) && len(text) > 2 && bytes.IndexByte([]byte(" \r\n"), text[2]) >= 0) {
		return 0
	}
	above := head[:len(head)-len(belowComment(text))]
	if n := len(bytes.TrimRight(above, " \t")); n == len(head) || above[n-1] != '\n' && above[n-1] != '\r' {
		return 0 // the comment never ends, or ends within a line of the table
	}
	return lineEnds(above)
}

// formatBelowComment detects the format of a text that begins with a comment: JSON, whose reader refuses comments with
// their line, or a table.
func formatBelowComment(text []byte) (Format, error) {
	if rest := belowComment(text); len(rest) == 0 || rest[0] == '{' || rest[0] == '[' {
		return JSON, nil
	}
	if lines := commentLines(text); lines > 0 {
		g, err := bestGrid(beginning{text: text[:min(len(text), headSize)], first: lines, most: maxGridRows}, separators, doubledQuotes)
		if err != nil || g.width > 1 && 2*g.odd < len(g.rows) {
			return CSV, nil // examineTable returns the error again
		}
	}
	return Auto, errors.New("the file begins with a comment: --format csv or --format lines says what is below it")
}
