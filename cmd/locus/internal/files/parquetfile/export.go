package parquetfile

import (
	"encoding/json"

	"github.com/parquet-go/parquet-go"
)

const (
	// exportEntry is the key of the entry in the metadata of a file that describes an export.
	exportEntry   = "locus.export"
	exportVersion = 1
)

// export says how the rows of a file become records again. The exported fields are stored in the file as JSON.
type export struct {
	Version int `json:"version"`
	// Timestamp is that of the snapshot. It is only for the user's information.
	Timestamp string `json:"timestamp"`
	// Key, Value and Expires name the columns that are not fields of the values. Expires is empty if no record expires.
	Key     string `json:"key"`
	Value   string `json:"value"`
	Expires string `json:"expires,omitempty"`
	// OmitNulls says that null in a column stands for a missing field, and not for a field with the value null.
	OmitNulls bool `json:"omit_nulls"`

	key, value, expires *field
	fields              []*field // all others
}

// exportOf returns the description of an export, or nil if the file has none that fits its columns. Some programs copy
// the metadata when they write a file with other columns.
func exportOf(text string, file *parquet.File, fields []*field) *export {
	e := new(export)
	if json.Unmarshal([]byte(text), e) != nil || e.Version != exportVersion {
		return nil
	}
	for i, f := range fields {
		switch t := file.Root().Columns()[i].Type(); {
		case f.name == e.Key && f.binary:
			e.key = f
		case f.name == e.Value && f.binary:
			e.value = f
		case f.name == e.Expires && f.form == leafForm && parquet.EqualTypes(t, expiresNode.Type()) && e.Expires != "":
			e.expires = f
		default:
			e.fields = append(e.fields, f)
		}
	}
	if e.key == nil || e.value == nil || e.expires == nil && e.Expires != "" {
		return nil
	}
	return e
}

var expiresNode = parquet.Timestamp(parquet.Millisecond)
