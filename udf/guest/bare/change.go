package bare

import (
	"strconv"
	"strings"

	"github.com/locuskv/locus/udf/internal/shape"
)

// Change is the argument of a trigger's function: one write of one key. Such a function has CodecJSON, and calls
// DecodeChange.
type Change struct {
	Key []byte `json:"key"`
	// Value is nil for a delete. An empty value is empty and not nil.
	Value   []byte `json:"value"`
	Deleted bool   `json:"deleted,omitempty"`
	// Previous is the value before the change, if the trigger asks for it. It is nil if there was no record.
	Previous []byte `json:"previous"`
	// Timestamp is when the change was written.
	Timestamp shape.Timestamp `json:"timestamp"`
	// Expires is when the value expires; 0 means never.
	Expires shape.Timestamp `json:"expires,omitempty"`
	// Retried says that the change had become a dead task and was retried. Later changes of the key may have been handled since.
	Retried bool `json:"retried,omitempty"`
	// Truncated says that Previous of a retried change is nil because it was not kept: with Value it had more than 512 KiB.
	Truncated bool `json:"truncated,omitempty"`
}

// DecodeChange reads the argument of a trigger's function (docs/reference/abi.md) without encoding/json. The change does not alias arg.
// The error has the code CodeBadArgument.
func DecodeChange(arg []byte) (Change, error) {
	var c Change
	in := tokens(arg)
	ok := in.next() == "{"
	for after := ","; ok && after != "}"; {
		name := in.next()
		colon := in.next()
		value := in.next()
		after = in.next()
		ok = colon == ":" && (after == "," || after == "}") && c.set(name, value)
	}
	if !ok || in.next() != "" || c.Key == nil {
		return Change{}, Error(CodeBadArgument, "the argument is not a change")
	}
	return c, nil
}

// set takes the tokens of a field. It skips unknown fields, which a later release may add.
func (c *Change) set(name, value string) (ok bool) {
	switch name {
	case `"key"`:
		c.Key, ok = bytesOf(value)
	case `"value"`:
		c.Value, ok = bytesOf(value)
	case `"previous"`:
		c.Previous, ok = bytesOf(value)
	case `"timestamp"`:
		c.Timestamp, ok = timestampOf(value)
	case `"expires"`:
		c.Expires, ok = timestampOf(value)
	case `"deleted"`:
		c.Deleted, ok = boolOf(value)
	case `"retried"`:
		c.Retried, ok = boolOf(value)
	case `"truncated"`:
		c.Truncated, ok = boolOf(value)
	default:
		ok = strings.HasPrefix(name, `"`)
	}
	return ok
}

// tokens is the unread part of a JSON object that has no objects, arrays or escapes in it.
type tokens string

// next returns a punctuation mark, a string with its quotes, or a word. It returns "" at the end.
func (t *tokens) next() string {
	s := strings.TrimLeft(string(*t), " \t\r\n")
	n := strings.IndexAny(s, "{}:,\" \t\r\n")
	switch {
	case n < 0:
		n = len(s)
	case s[0] == '"':
		n = strings.IndexByte(s[1:], '"') + 2
	case n == 0:
		n = 1
	}
	*t = tokens(s[n:])
	return s[:n]
}

func boolOf(token string) (value, ok bool) {
	return token == "true", token == "true" || token == "false"
}

func timestampOf(token string) (shape.Timestamp, bool) {
	n, err := strconv.ParseUint(token, 10, 64)
	return shape.Timestamp(n), err == nil
}

// bytesOf decodes null, or a string in base64. Importing encoding/base64 would add its tables to every guest.
func bytesOf(token string) ([]byte, bool) {
	if token == "null" {
		return nil, true
	}
	if len(token)%4 != 2 || token[0] != '"' {
		return nil, false
	}
	text := strings.TrimSuffix(strings.TrimSuffix(token[1:len(token)-1], "="), "=")
	out := make([]byte, 0, len(text)*3/4)
	var held, bits uint
	for _, c := range []byte(text) {
		switch {
		case 'A' <= c && c <= 'Z':
			c -= 'A'
		case 'a' <= c && c <= 'z':
			c -= 'a' - 26
		case '0' <= c && c <= '9':
			c += 52 - '0'
		case c == '+':
			c = 62
		case c == '/':
			c = 63
		default:
			return nil, false
		}
		if held, bits = held<<6|uint(c), bits+6; bits >= 8 {
			bits -= 8
			out = append(out, byte(held>>bits))
		}
	}
	return out, true
}
