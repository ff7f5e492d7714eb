package importer

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/text/datetime"
)

// Exported is the format of "locus export", "locus scan --output json" and scans by HTTP: each record has its key and
// its value, byte for byte. With a key template such a file is JSON like any other, so the command asks IsExported.
const Exported Format = "exported"

// The fields of an exported record.
const (
	exportedKey         = "key"
	exportedKeyBase64   = "key_base64"
	exportedValue       = "value"
	exportedValueBase64 = "value_base64"
	exportedTimestamp   = "timestamp"
	exportedExpires     = "expires"
	// exportedIncomplete is the only field of the last line of an export into a pipe that has failed.
	exportedIncomplete = "incomplete"
)

// IsExported says whether a text, of which head is the beginning, was exported. That follows from its first record, or
// from the beginning of a long one. A text without records counts too: it is the export of an empty keyspace.
func IsExported(head []byte) bool {
	if len(bytes.TrimLeft(head, " \t\r\n"+byteOrderMark)) == 0 {
		return true
	}
	seen, whole := exportedFields(head)
	return seen[exportedIncomplete] || (seen[exportedKey] || seen[exportedKeyBase64]) && (seen[exportedTimestamp] || !whole)
}

// LacksTimestamps says whether the first record of a text was probably exported, and has lost its timestamp since: it
// has a key, a value, and no other fields than those of exported records.
func LacksTimestamps(head []byte) bool {
	seen, whole := exportedFields(head)
	return whole && (seen[exportedKey] || seen[exportedKeyBase64]) && (seen[exportedValue] || seen[exportedValueBase64]) && !seen[exportedTimestamp]
}

// exportedFields returns the names of the fields of the first record, or none if an exported record can't have them.
// whole is false if the record is longer than head, or broken, which the reader reports.
func exportedFields(head []byte) (seen map[string]bool, whole bool) {
	head = bytes.TrimLeft(head, "[ \t\r\n"+byteOrderMark)
	d := json.NewDecoder(bytes.NewReader(head))
	if begin, err := d.Token(); err != nil || begin != json.Delim('{') {
		return nil, false
	}
	seen, odd := map[string]bool{}, false
	for d.More() {
		name, err := d.Token()
		if err != nil {
			break
		}
		field := name.(string) // the decoder accepts no other names
		switch field {
		case exportedIncomplete:
			if len(seen) > 0 {
				return nil, false
			}
			return map[string]bool{field: true}, false
		case exportedKey, exportedKeyBase64, "key_tuple", exportedValue, exportedValueBase64, exportedTimestamp, exportedExpires:
			seen[field] = true
		default:
			return nil, false
		}
		rest := bytes.TrimLeft(head[d.InputOffset():], ": \t\r\n")
		odd = odd || len(rest) > 0 && rest[0] != '"' && rest[0] != 'n' // neither a text nor null
		var value any
		if d.Decode(&value) != nil {
			break
		}
		text, ok := value.(string)
		if field == exportedTimestamp && !isTimestamp(text) || field == exportedKey && !ok && value != nil {
			return nil, false
		}
	}
	// An export has only texts. A record with other values and a timestamp was exported and then edited: the reader says what is wrong.
	if odd && !seen[exportedTimestamp] {
		return nil, false
	}
	_, err := d.Token()
	return seen, err == nil
}

// ExportedPlan returns the plan to read an exported file, which needs no examination.
func ExportedPlan(o Options) *Plan { return &Plan{format: Exported, options: o} }

// isTimestamp says whether a text has the form of a timestamp of Locus: milliseconds, a point, and a counter of five
// digits. Other programs write the field too, but not like that.
func isTimestamp(text string) bool {
	millis, counter, ok := strings.Cut(text, ".")
	return ok && millis != "" && len(counter) == 5 && strings.Trim(millis+counter, "0123456789") == ""
}

// exportedReader reads exported records. Their structure is that of any JSON file, so lines that another program has
// indented or put into an array are read too.
type exportedReader struct {
	json  *jsonReader
	value []byte // memory of the last record's value
}

func openExported(s Source, lines int64) (recordReader, error) {
	in, err := openJSON(s, lines)
	if err != nil {
		return nil, err
	}
	return &exportedReader{json: in.(*jsonReader)}, nil
}

func (r *exportedReader) found() Found { return Found{Format: JSON} }
func (r *exportedReader) close() error { return r.json.close() }

func (r *exportedReader) next() (Record, error) {
	rec, err := r.json.next()
	if err != nil {
		return Record{}, err
	}
	out := Record{Line: rec.Line}
	if err := r.decode(rec.object, &out); err != nil {
		return Record{}, fmt.Errorf("line %d: %w", rec.Line, err)
	}
	return out, nil
}

// decode sets the key, the value and the expiry of a record. It refuses what no export has written, because then the
// record may have been changed by a program that does not know what its fields mean.
func (r *exportedReader) decode(fields map[string]json.RawMessage, out *Record) (err error) {
	if why, ok := fields[exportedIncomplete]; ok && len(fields) == 1 {
		text, _ := appendString(nil, why)
		return fmt.Errorf("the export ended here and is incomplete: %s", text)
	}
	if at, _ := appendString(nil, fields[exportedTimestamp]); !isTimestamp(string(at)) {
		return fmt.Errorf("no field %q with a timestamp, which every exported record has: jq -c '.%[1]s = \"0.00000\"' adds one", exportedTimestamp)
	}
	for name := range fields {
		switch name {
		case exportedKey, exportedKeyBase64, exportedValue, exportedValueBase64, exportedTimestamp, exportedExpires:
		default:
			return fmt.Errorf("field %q, which no exported record has; with --key the objects are imported as they are", name)
		}
	}
	if out.Key, err = decodeKey(fields); err != nil {
		return err
	}
	if r.value, err = decodeValue(r.value[:0], fields); err != nil {
		return err
	}
	out.Value = r.value
	if at, ok := fields[exportedExpires]; ok && string(at) != "null" {
		out.Expires, err = decodeExpiry(at)
	}
	return err
}

// decodeExpiry reads a time as exports write it, or as other programs write it anew. Without a zone it is in UTC. The zero time
// of Go stands for none.
func decodeExpiry(field json.RawMessage) (time.Time, error) {
	text, _ := appendString(nil, field)
	if at, ok := new(datetime.Parser).Parse(string(text)); ok {
		return at, nil
	}
	return time.Time{}, fmt.Errorf("field %q is not a time such as 2026-01-01T00:00:00Z: %.40s", exportedExpires, field)
}

// decodeKey returns the key of a record. A key with characters that an export escapes has a second field with its
// bytes. The lines of scans by HTTP have only that one.
func decodeKey(fields map[string]json.RawMessage) ([]byte, error) {
	text, isText := fields[exportedKey]
	encoded, isEncoded := fields[exportedKeyBase64]
	if !isText && !isEncoded {
		return nil, fmt.Errorf("no field %q", exportedKey)
	}
	var key []byte
	var err error
	if isText {
		if key, err = appendString(nil, text); err != nil {
			return nil, fmt.Errorf("field %q: %w", exportedKey, err)
		}
	}
	if isEncoded {
		shown := string(key)
		if key, err = appendBytes(nil, encoded); err != nil {
			return nil, fmt.Errorf("field %q: %w", exportedKeyBase64, err)
		}
		if isText && shown != output.Printable(key) && shown != hex.EncodeToString(key) && shown != (output.Keys{Tuple: true}).Text(key) {
			return nil, fmt.Errorf("%q and %q are different keys: one of them was changed", exportedKey, exportedKeyBase64)
		}
	} else if output.Printable(key) != string(key) {
		return nil, fmt.Errorf("field %q has escapes, and there is no field %q with the bytes", exportedKey, exportedKeyBase64)
	}
	switch {
	case len(key) == 0:
		return nil, errors.New("the key is empty")
	case len(key) > keys.MaxKeyLen:
		return nil, fmt.Errorf("the key has %d bytes, but the key size limit is %d", len(key), keys.MaxKeyLen)
	}
	return key, nil
}

func decodeValue(dst []byte, fields map[string]json.RawMessage) ([]byte, error) {
	text, isText := fields[exportedValue]
	encoded, isEncoded := fields[exportedValueBase64]
	name, err := exportedValue, error(nil)
	switch {
	case isText && isEncoded:
		return nil, fmt.Errorf("both %q and %q", exportedValue, exportedValueBase64)
	case isText:
		dst, err = appendString(dst, text)
	case isEncoded:
		name = exportedValueBase64
		dst, err = appendBytes(dst, encoded)
	default:
		return nil, fmt.Errorf("no field %q", exportedValue)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("field %q: %w", name, err)
	case len(dst) > keys.MaxValueLen:
		return nil, fmt.Errorf("the value has %d bytes, but the value size limit is %d", len(dst), keys.MaxValueLen)
	}
	return dst, nil
}

// appendBytes appends what a JSON string has in base64.
func appendBytes(dst []byte, quoted json.RawMessage) ([]byte, error) {
	if quoted[0] != '"' {
		return dst, errNotText
	}
	// Base64 in JSON may have escapes, though no program needs them: "\/" for '/' is common.
	text := quoted[1 : len(quoted)-1]
	if bytes.IndexByte(text, '\\') >= 0 {
		plain, err := appendString(nil, quoted)
		if err != nil {
			return dst, err
		}
		text = plain
	}
	out, err := base64.StdEncoding.Strict().AppendDecode(dst, text)
	if err != nil {
		return dst, errors.New("not base64")
	}
	return out, nil
}

var errNotText = errors.New("not a string")
