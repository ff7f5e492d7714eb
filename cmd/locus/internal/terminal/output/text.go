package output

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/locuskv/locus/internal/text/recordtext"
	"github.com/locuskv/locus/internal/text/units"

	"github.com/dustin/go-humanize/english"
	"github.com/locuskv/locus/tuple"
)

// Keys converts keys to text and back.
type Keys struct {
	// Hex writes and reads every key in hexadecimal.
	Hex bool
	// Tuple writes every packed tuple in its text form, such as ("acme", 7), and reads every key in parentheses as one.
	Tuple bool
	// OfTable reports whether the keys belong to a table, and so are read as with Tuple. It may be nil.
	OfTable func() (bool, error)
	// Show reports whether a tuple is written as with Tuple; likely is as in recordtext.Tuple. It may be nil.
	Show func(likely bool) bool
}

// parseTuple returns nil if s is to be taken literally.
func (k Keys) parseTuple(s string) ([]byte, error) {
	if k.Hex || !strings.HasPrefix(s, "(") || !k.Tuple && k.OfTable == nil {
		return nil, nil
	}
	if !k.Tuple {
		if ok, err := k.OfTable(); !ok || err != nil {
			return nil, err
		}
	}
	elements, err := tuple.Parse(s)
	switch {
	case err != nil:
		return nil, fmt.Errorf(`key %s: %w; on a command line, put the whole key in single quotes`, Printable([]byte(s)), err)
	case len(elements) == 0: // as a prefix, it would select all keys
		return nil, errors.New("the key () is empty")
	}
	return tuple.Pack(elements...)
}

// Parse parses a key from the command line.
func (k Keys) Parse(s string) ([]byte, error) {
	if key, err := k.parseTuple(s); key != nil || err != nil {
		return key, err
	}
	if !k.Hex {
		return []byte(s), nil
	}
	b, err := hex.DecodeString(s)
	if err != nil {
		return nil, fmt.Errorf("key %q is not hexadecimal", s)
	}
	return b, nil
}

// ParseLine parses a key that Text wrote.
func (k Keys) ParseLine(line string) ([]byte, error) {
	if k.Hex {
		return k.Parse(line)
	}
	if strings.ContainsRune(line, '\t') {
		return nil, errors.New("unexpected tab in a key: does a value follow it?")
	}
	packed, notTuple := k.parseTuple(line)
	if packed != nil {
		return packed, nil
	}
	if rest, ok := strings.CutPrefix(line, escapedParenthesis); ok && k.Tuple {
		line = "(" + rest
	}
	key, err := recordtext.Unescape(line)
	if text, _ := recordtext.Tuple(key); text != "" { // a packed float also begins with a parenthesis
		return key, nil
	}
	return key, cmp.Or(notTuple, err)
}

// escapedParenthesis begins a key that is no tuple, but would be read as one.
const escapedParenthesis = `\x28`

// ParseRecord parses a line with a key and a value: Text of the key, a tab, and Printable of the value.
func (k Keys) ParseRecord(line string) (key, value []byte, err error) {
	name, text, ok := strings.Cut(line, "\t")
	switch {
	case !ok:
		return nil, nil, errNoTab
	case strings.ContainsRune(text, '\t'):
		return nil, nil, errors.New(`unexpected second tab: write a tab in a value as \x09; --raw accepts it unescaped, and "locus import" reads tables`)
	}
	key, err1 := k.ParseLine(name)
	value, err2 := recordtext.Unescape(text)
	if err := cmp.Or(err1, err2); err != nil {
		return nil, nil, fmt.Errorf("%w; --raw reads lines without unescaping", err)
	}
	return key, value, nil
}

// ParseRaw parses a key, a tab, and the bytes of a value. Escapes are not decoded, and further tabs belong to the
// value.
func (k Keys) ParseRaw(line string) (key, value []byte, err error) {
	name, text, ok := strings.Cut(line, "\t")
	if !ok {
		return nil, nil, errNoTab
	}
	key, err = k.Parse(name)
	return key, []byte(text), err
}

var errNoTab = errors.New("there is no tab between a key and its value")

// Text returns a key as one line: in hexadecimal with Hex, else as a tuple or as Printable.
func (k Keys) Text(key []byte) string {
	if k.Hex {
		return hex.EncodeToString(key)
	}
	if k.Tuple && len(key) > 0 && key[0] == '(' {
		if text, _ := recordtext.Tuple(key); text == "" {
			return escapedParenthesis + Printable(key[1:])
		}
	}
	return k.Cell(key)
}

// Cell is Text for a value that may be a key.
func (k Keys) Cell(b []byte) string {
	if text, likely := recordtext.Tuple(b); text != "" && (k.Tuple || k.Show != nil && k.Show(likely)) {
		return text
	}
	return Printable(b)
}

// Printable returns b as a part of a line, as recordtext does.
func Printable(b []byte) string { return recordtext.Printable(b) }

// AppendText appends a text as a JSON string, as recordtext does. REQUIRES: text is UTF-8.
func AppendText[T string | []byte](dst []byte, text T) []byte {
	return recordtext.AppendJSON(dst, text)
}

// JSON writes v as one indented JSON document. A nil list is written as an empty one.
func JSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	return e.Encode(withLists(v))
}

// JSONLine writes v as one line of JSON. A nil list is written as an empty one.
func JSONLine(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	return e.Encode(withLists(v))
}

// Value is a value in JSON: as text, or in base64 if it is not valid UTF-8.
type Value struct {
	Text   *string `json:"value,omitempty"`
	Base64 []byte  `json:"value_base64,omitempty"`
}

// NewValue wraps b.
func NewValue(b []byte) Value {
	if !utf8.Valid(b) {
		return Value{Base64: b}
	}
	s := string(b)
	return Value{Text: &s}
}

// Count writes n with commas between groups of three digits: 1,234,567.
func Count[N ~int | ~int64 | ~uint64](n N) string {
	s := strconv.FormatInt(int64(n), 10)
	sign := ""
	if s[0] == '-' {
		sign, s = "-", s[1:]
	}
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return sign + s
}

// Bytes writes a size in units of 1000: 1.2 MB.
func Bytes[N ~int | ~int64 | ~uint64](n N) string { return units.Bytes(n) }

// Duration writes d with three digits at most: 1.24 s, 35 ms, 2m05s.
func Duration(d time.Duration) string {
	switch {
	case d < time.Millisecond:
		return fmt.Sprintf("%.0f µs", float64(d)/float64(time.Microsecond))
	case d < 10*time.Millisecond:
		return fmt.Sprintf("%.1f ms", float64(d)/float64(time.Millisecond))
	case d < time.Second:
		return fmt.Sprintf("%.0f ms", float64(d)/float64(time.Millisecond))
	case d < 10*time.Second:
		return fmt.Sprintf("%.2f s", d.Seconds())
	case d < time.Minute:
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	return d.Round(time.Second).String()
}

// Rate formats the rate of n per d as a number per second.
func Rate(n int64, d time.Duration) string {
	if d <= 0 {
		return "-"
	}
	return Count(int64(float64(n)/d.Seconds())) + "/s"
}

// Quantity formats a count with its noun: "1 range", "1,024 ranges".
func Quantity[N int | int64 | uint64](n N, noun string) string {
	return english.Plural(int(n), noun, noun+"s")
}
