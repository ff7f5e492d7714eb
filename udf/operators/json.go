package operators

import (
	"bytes"
	"strconv"
	"strings"
	"unsafe"

	"github.com/tidwall/gjson"
)

// jsonField compiles a field of a JSON object. path has the names of the field and of the objects around it,
// outermost first, and positions in arrays.
func jsonField(path []string) eval {
	dotted := gjsonPath(path)
	quoted := quote(path[0])
	if len(path) > 1 || quoted == nil {
		return func(r *record) value { return lookup(r, dotted) }
	}
	return func(r *record) value {
		if at := topLevelField(r.value, quoted); at >= 0 && at < len(r.value) {
			b := r.value[at:]
			if b[0] == '"' {
				b = b[1:]
				if end := bytes.IndexByte(b, '"'); end >= 0 && bytes.IndexByte(b[:end], '\\') < 0 {
					return textOf(b[:end])
				}
			} else if n, ok := decimal(b); ok {
				return integer(n)
			}
		}
		return lookup(r, dotted)
	}
}

// gjsonPath writes a path in the syntax of gjson.
func gjsonPath(path []string) string {
	parts := make([]string, len(path))
	for i, p := range path {
		parts[i] = gjson.Escape(p)
	}
	return strings.Join(parts, ".")
}

// topLevelField is a fast way to find a field of the outermost object by its quoted name, without parsing the fields
// before it. It returns the position of the field's value, or a negative number if it can't be sure.
//
// It is correct for valid JSON: a quote after a comma or a brace can only begin a string, because inside of a string
// it would end it, and no name could follow. A string before a colon can only be a name. And if there is no opening
// brace before it except the first, the name belongs to the outermost object. So the result is the field that gjson
// would find, unless the value is invalid JSON.
func topLevelField(json, quoted []byte) int {
	at := index(json, quoted)
	if at < 1 || json[0] != '{' {
		return -1
	}
	before := at - 1
	for json[before] == ' ' {
		before--
	}
	if before > 0 && json[before] != ',' {
		return -1
	}
	if bytes.IndexByte(json[1:at], '{') >= 0 {
		return -1
	}
	at += len(quoted)
	if at < len(json) && json[at] == ' ' {
		at++
	}
	return at
}

// prefixLen is the longest input that bytes.Index searches by comparing at each position. In longer inputs it
// searches for the first byte of the name, a quote, which is slower here because JSON has many quotes.
const prefixLen = 64

// index is bytes.Index, but faster for a match near the beginning.
func index(b, quoted []byte) int {
	if len(b) <= prefixLen || len(quoted) > prefixLen/2 {
		return bytes.Index(b, quoted)
	}
	if at := bytes.Index(b[:prefixLen], quoted); at >= 0 {
		return at
	}
	rest := prefixLen - len(quoted) + 1
	if at := bytes.Index(b[rest:], quoted); at >= 0 {
		return rest + at
	}
	return -1
}

// decimal parses an integer of at most 18 digits at the beginning of b. It returns false for anything else.
func decimal(b []byte) (int64, bool) {
	i, negative := 0, len(b) > 0 && b[0] == '-'
	if negative {
		i = 1
	}
	n, begin := int64(0), i
	for ; i < len(b); i++ {
		d := b[i] - '0'
		if d > 9 {
			break
		}
		n = n*10 + int64(d)
	}
	if i == begin || i-begin > 18 || i == len(b) || b[begin] == '0' && (i > begin+1 || negative) || b[i] != ',' && b[i] != '}' && b[i] != ' ' {
		return 0, false
	}
	if negative {
		n = -n
	}
	return n, true
}

// quote returns a name as it appears in JSON, with its quotes and colon. It returns nil if JSON may spell the name in
// several ways.
func quote(name string) []byte {
	if strings.ContainsFunc(name, func(c rune) bool { return c < ' ' || c > '~' || c == '"' || c == '\\' }) {
		return nil
	}
	return []byte(`"` + name + `":`)
}

// jsonIntEval returns the fast path for a field that is an integer, or nil if there is none.
func jsonIntEval(name string) intEval {
	quoted := quote(name)
	if quoted == nil {
		return nil
	}
	return func(r *record) (int64, bool) {
		at := topLevelField(r.value, quoted)
		if at < 0 {
			return 0, false
		}
		return decimal(r.value[at:])
	}
}

// lookup finds a field with gjson, which is slower than topLevelField and handles everything.
func lookup(r *record, path string) value {
	// The string aliases the record's value. That is safe, because it does not outlive the record, and results that
	// alias it are valid only as long as the record.
	json := unsafe.String(unsafe.SliceData(r.value), len(r.value))
	i := 0
	for i < len(json) && (json[i] == ' ' || json[i] == '\t' || json[i] == '\r' || json[i] == '\n') {
		i++
	}
	if i == len(json) || json[i] != '{' {
		return r.mismatch(textOf(r.value), notObject)
	}
	f := gjson.Get(json, path)
	if !f.Exists() {
		return null
	}
	return r.ofJSON(f)
}

func (r *record) ofJSON(f gjson.Result) value {
	switch f.Type {
	case gjson.True:
		return yes
	case gjson.False:
		return no
	case gjson.String:
		return textOf(unsafe.Slice(unsafe.StringData(f.Str), len(f.Str)))
	case gjson.JSON:
		return value{kind: kindJSON, text: unsafe.Slice(unsafe.StringData(f.Raw), len(f.Raw))}
	case gjson.Number:
		if !strings.ContainsAny(f.Raw, ".eE") { // avoids errors of ParseInt, which allocate
			if i, err := strconv.ParseInt(f.Raw, 10, 64); err == nil {
				return integer(i)
			}
		}
		x, err := strconv.ParseFloat(f.Raw, 64)
		if err != nil {
			return r.mismatch(textOf([]byte(f.Raw)), noNumber) // invalid, or too large for a float
		}
		v := number(x)
		if digits := strings.TrimPrefix(f.Raw, "-"); digits[0] != '0' && strings.Trim(digits, "0123456789") == "" {
			v.text = unsafe.Slice(unsafe.StringData(f.Raw), len(f.Raw))
		}
		return v
	}
	return null
}
