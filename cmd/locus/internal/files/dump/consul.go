package dump

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

var errNotConsul = errors.New(`the file is not what "consul kv export" writes`)

// consulEntry is an element of the array that "consul kv export" writes. The HTTP API (/v1/kv/?recurse) has the same fields
// with capital letters, which encoding/json accepts too.
type consulEntry struct {
	Key                  string
	Value                json.RawMessage // base64, or null for an empty value
	Flags                *uint64
	Session              string
	Namespace, Partition string
}

func openConsul(in io.Reader, o Options) next {
	entries := &objects{scanner: newScanner(in)}
	begun := false
	return func() (Record, error) {
		if !begun {
			if _, err := entries.peek(); errors.Is(err, io.EOF) { // the export of no keys is []
				return Record{}, fmt.Errorf("%w: it is empty", errNotConsul)
			}
			begun = true
		}
		text, whole, err := entries.next()
		if err != nil {
			return Record{}, err
		}
		if whole {
			return decodeConsul(text, o)
		}
		rec := Record{Unfit: errTooLong}
		if m := leadingKey.FindSubmatch(text); m != nil {
			rec.Key = append(rec.Key, m[1]...)
		}
		return rec, nil
	}
}

func decodeConsul(text []byte, o Options) (Record, error) {
	var e consulEntry
	if err := json.Unmarshal(text, &e); err != nil {
		return Record{}, fmt.Errorf("%w: %w", errNotConsul, err)
	}
	if e.Key == "" || e.Value == nil || e.Flags == nil {
		return Record{}, fmt.Errorf("%w: each entry has the fields key, flags and value", errNotConsul)
	}
	if o.Metadata {
		return metadataOf([]byte(e.Key), text)
	}
	rec := Record{Key: []byte(e.Key)}
	if err := json.Unmarshal(e.Value, &rec.Value); err != nil {
		return Record{}, fmt.Errorf("%w: the value of %q: %w", errNotConsul, e.Key, err)
	}
	if *e.Flags != 0 {
		rec.Lost = append(rec.Lost, Flags)
	}
	if e.Session != "" {
		rec.Lost = append(rec.Lost, Session)
	}
	if e.Namespace != "" && e.Namespace != "default" || e.Partition != "" && e.Partition != "default" {
		rec.Lost = append(rec.Lost, Namespace)
	}
	return rec, nil
}
