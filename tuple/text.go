package tuple

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// String returns the text form of t, such as ("acme", 7), which Parse reads. It has no control characters.
//
//	null, true, false
//	7, -7                                   integers
//	7.0, 1e+21, NaN, +Inf, -Inf             floats
//	2026-01-02T03:04:05.5Z                  times; outside the years 0 to 9999, @SECONDS+NANOSECONDS since 1970
//	123e4567-e89b-12d3-a456-426614174000    UUIDs
//	"acme", b"\x00\xff"                     strings and bytes, with the escapes of Go
//
// An element that Pack refuses is shown by its type.
func (t Tuple) String() string {
	texts := make([]string, len(t))
	for i, e := range t {
		texts[i] = elementText(e)
	}
	return "(" + strings.Join(texts, ", ") + ")"
}

// RFC 3339 covers the Unix seconds in [year0, year10000).
const year0, year10000 = -62167219200, 253402300800

func elementText(e any) string {
	packed, ok := appendElement(nil, e)
	if !ok {
		return fmt.Sprintf("<%T>", e)
	}
	e, _ = decode(packed[0], packed[1:]) // one of the types that Unpack returns
	switch e := e.(type) {
	case nil:
		return "null"
	case string:
		return strconv.Quote(e)
	case []byte:
		return "b" + strconv.Quote(string(e))
	case float64:
		text := strconv.FormatFloat(e, 'g', -1, 64)
		if !strings.ContainsAny(text, ".eNI") {
			text += ".0"
		}
		return text
	case time.Time:
		if e.Unix() < year0 || e.Unix() >= year10000 {
			return fmt.Sprintf("@%d+%d", e.Unix(), e.Nanosecond())
		}
		return e.Format(time.RFC3339Nano)
	}
	return fmt.Sprint(e)
}

// Parse reads the text form that Tuple.String describes, and returns elements of the types that Unpack returns. It
// also accepts any time zone, and a string in single quotes, which has no escapes.
func Parse(text string) (Tuple, error) {
	rest, opened := strings.CutPrefix(strings.TrimSpace(text), "(")
	rest, closed := strings.CutSuffix(rest, ")")
	if !opened || !closed {
		return nil, errors.New(`tuple: a tuple must be in parentheses, such as ("acme", 7)`)
	}
	var t Tuple
	for rest = strings.TrimSpace(rest); rest != ""; {
		e, after, err := cutElement(rest)
		if err != nil {
			return nil, fmt.Errorf("tuple: element %d: %w", len(t), err)
		}
		after, comma := strings.CutPrefix(strings.TrimSpace(after), ",")
		if !comma && after != "" {
			return nil, fmt.Errorf("tuple: element %d must be followed by a comma, not by %.20q", len(t), after)
		}
		t, rest = append(t, e), strings.TrimSpace(after)
	}
	return t, nil
}

// cutElement parses the element that text begins with.
func cutElement(text string) (e any, rest string, err error) {
	switch {
	case text[0] == '\'':
		s, rest, ok := strings.Cut(text[1:], "'")
		if !ok {
			return nil, "", errors.New("the string has no closing quote")
		}
		return s, rest, nil
	case text[0] == '"':
		return cutQuoted(text)
	case strings.HasPrefix(text, `b"`):
		s, rest, err := cutQuoted(text[1:])
		return []byte(s), rest, err
	}
	word, _, _ := strings.Cut(text, ",")
	e, err = parseWord(strings.TrimSpace(word))
	return e, text[len(word):], err
}

func cutQuoted(text string) (s, rest string, err error) {
	quoted, err := strconv.QuotedPrefix(text)
	if err != nil {
		return "", "", errors.New("the string has no closing quote, or an invalid escape")
	}
	s, err = strconv.Unquote(quoted)
	return s, text[len(quoted):], err
}

// parseWord parses an element that is not in quotes.
func parseWord(word string) (any, error) {
	switch word {
	case "":
		return nil, errors.New("it is empty")
	case "null", "nil":
		return nil, nil
	case "true", "false":
		return word == "true", nil
	}
	if digits := strings.TrimLeft(word, "+-"); digits != "" && strings.Trim(digits, "0123456789") == "" {
		if n, err := strconv.ParseInt(word, 10, 64); err == nil {
			return n, nil
		}
		if n, err := strconv.ParseUint(word, 10, 64); err == nil {
			return n, nil
		}
		return nil, fmt.Errorf("%.40s is not an integer of 64 bits", word)
	}
	if f, err := strconv.ParseFloat(word, 64); err == nil {
		return f, nil
	}
	if t, err := time.Parse(time.RFC3339Nano, word); err == nil {
		return t.UTC(), nil
	}
	if rest, ok := strings.CutPrefix(word, "@"); ok {
		left, right, _ := strings.Cut(rest, "+")
		seconds, err1 := strconv.ParseInt(left, 10, 64)
		nanoseconds, err2 := strconv.ParseUint(right, 10, 64)
		if err1 == nil && err2 == nil && nanoseconds < 1e9 {
			return time.Unix(seconds, int64(nanoseconds)).UTC(), nil
		}
	}
	if b, err := hex.DecodeString(strings.ReplaceAll(word, "-", "")); err == nil && len(b) == len(UUID{}) {
		if u := UUID(b); strings.EqualFold(u.String(), word) {
			return u, nil
		}
	}
	return nil, fmt.Errorf("%.40q is not a number, a time in RFC 3339, a UUID, true, false or null; a string needs quotes", word)
}
