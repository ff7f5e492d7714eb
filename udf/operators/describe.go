package operators

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"unicode/utf8"

	"github.com/tidwall/gjson"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/internal/record/profile"
	"github.com/locuskv/locus/udf"
)

// Bounds on what is examined in each record.
const (
	describedNames = 1000
	describedDepth = 4
	describedParts = 16
)

// describer implements the function locus.describe, which computes a profile of records. Both its accumulator and its
// result are the profile as JSON, so that clients can merge the results of several places.
type describer struct {
	profile   profile.Profile
	delimiter byte
	names     int // number of field names seen in the current record
}

func newDescriber(arg []byte) (udf.Fold, error) {
	var a api.Describe
	if err := json.Unmarshal(arg, &a); err != nil || len(a.Delimiter) != 1 {
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q takes {\"delimiter\": \"/\"}, the byte between the parts of keys", api.FunctionDescribe)}
	}
	return &describer{delimiter: a.Delimiter[0]}, nil
}

// Add adds the records of a batch to the profile.
func (d *describer) Add(_ context.Context, batch []byte) error {
	r := packed.NewReader(batch)
	for r.Next() {
		d.record(r.Key(), r.Value())
	}
	if err := r.Err(); err != nil {
		return udf.DamagedBatch(api.FunctionDescribe, err)
	}
	return nil
}

func (d *describer) record(key, value []byte) {
	d.profile.Record(len(key), len(value))
	parts := bytes.SplitN(key, []byte{d.delimiter}, describedParts+1)
	for i, part := range parts[:min(len(parts), describedParts)] {
		d.profile.Add(profile.KeyPart, fmt.Sprintf("%s[%d]", keyName, i), kindOfBytes(part), part)
	}
	object := bytes.TrimLeft(value, " \t\r\n")
	if len(object) > 0 && (object[0] == '{' || object[0] == '[') && gjson.ValidBytes(object) {
		if v := gjson.ParseBytes(object); v.IsObject() {
			d.names = 0
			d.object(v, nil)
			return
		}
		d.profile.Add(profile.WholeValue, valueName, profile.List, value)
		return
	}
	kind := kindOfBytes(value)
	if v := gjson.ParseBytes(value); kind == profile.Text && v.Type == gjson.Number && gjson.ValidBytes(value) {
		kind = kindOfJSON(v)
	}
	d.profile.Add(profile.WholeValue, valueName, kind, value)
}

// object adds the fields of an object, including nested ones, to the profile.
func (d *describer) object(object gjson.Result, path []string) {
	object.ForEach(func(name, value gjson.Result) bool {
		d.names++
		if d.names > describedNames {
			return false
		}
		d.field(value, append(path[:len(path):len(path)], name.String()))
		return true
	})
}

func (d *describer) field(value gjson.Result, path []string) {
	kind, text := kindOfJSON(value), []byte(value.Raw)
	if kind == profile.Text {
		text = []byte(value.Str)
	}
	d.profile.Add(profile.ValueField, fieldName(path), kind, text)
	switch {
	case len(path) >= describedDepth:
	case kind == profile.Object:
		d.object(value, path)
	case kind == profile.List:
		// The first element represents the whole list. Otherwise a list of a thousand elements would be a thousand
		// fields.
		if first := value.Get("0"); first.Exists() {
			d.field(first, append(path[:len(path):len(path)], "0"))
		}
	}
}

func kindOfBytes(b []byte) profile.Kind {
	if utf8.Valid(b) && bytes.IndexByte(b, 0) < 0 {
		return profile.Text
	}
	return profile.Binary
}

func kindOfJSON(v gjson.Result) profile.Kind {
	switch v.Type {
	case gjson.True, gjson.False:
		return profile.Bool
	case gjson.Number:
		if _, err := strconv.ParseInt(v.Raw, 10, 64); err == nil {
			return profile.Integer
		}
		return profile.Number
	case gjson.String:
		return profile.Text
	case gjson.JSON:
		if v.IsArray() {
			return profile.List
		}
		return profile.Object
	}
	return profile.Null
}

// Merge adds the profile of another part.
func (d *describer) Merge(encoded []byte) error {
	var o profile.Profile
	if err := json.Unmarshal(encoded, &o); err != nil {
		return errDamaged{}
	}
	d.profile.Merge(&o)
	return nil
}

// Encode returns the profile as JSON.
func (d *describer) Encode() ([]byte, error) {
	d.profile.Truncate()
	return json.Marshal(&d.profile)
}

// Result returns the same as Encode.
func (d *describer) Result() ([]byte, error) { return d.Encode() }
