package importer

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
)

// holder describes a file of one object that is imported as one record, though its fields seem to hold the records.
type holder struct {
	arrays  []string // names of the fields that are arrays of objects, in their order
	objects int      // number of fields that are objects
	fields  int
	// columns is the number of fields that are columns of a table, with the numbers or times of the rows as names.
	columns int
	// split says that there is a list of columns, and data that is a list of rows.
	split struct{ columns, data bool }
}

// columnStart matches the beginning of a column as pandas writes it by default. Its rows are numbered from 0, or named by
// their time in milliseconds.
var columnStart = regexp.MustCompile(`^\{\s*"(?:0|[0-9]{12,13})"\s*:`)

// newHolder examines a valid object, or the beginning of one that is too long to be a record. The last field then counts
// by the beginning of its value.
func newHolder(object []byte) holder {
	var h holder
	d := json.NewDecoder(bytes.NewReader(object))
	_, _ = d.Token() // the opening brace
	for d.More() {
		token, _ := d.Token()
		name, ok := token.(string)
		if !ok { // the text ends within the name
			break
		}
		rest := object[d.InputOffset():]
		var value json.RawMessage
		if d.Decode(&value) != nil {
			h.add(name, bytes.TrimLeft(rest, ": \t\r\n"))
			break
		}
		h.add(name, value)
	}
	return h
}

func (h *holder) add(name string, value []byte) {
	h.fields++
	if columnStart.Match(value) {
		h.columns++
	}
	h.split.columns = h.split.columns || name == "columns" && bytes.HasPrefix(value, []byte("["))
	h.split.data = h.split.data || name == "data" && bytes.HasPrefix(value, []byte("[")) && bytes.HasPrefix(bytes.TrimLeft(value[1:], " \t\r\n"), []byte("["))
	switch {
	case bytes.HasPrefix(value, []byte("[")) && bytes.HasPrefix(bytes.TrimLeft(value[1:], " \t\r\n"), []byte("{")):
		h.arrays = append(h.arrays, name)
	case bytes.HasPrefix(value, []byte("{")):
		h.objects++
	}
}

// isMap says whether the object seems to hold the records by their names.
func (h holder) isMap() bool { return h.fields > 1 && h.objects == h.fields }

// isFrame says whether the object is a data frame of pandas, which writes columns or rows instead of records.
func (h holder) isFrame() bool {
	return h.columns > 0 && h.columns == h.fields || h.split.columns && h.split.data
}

// holds says whether the object seems to hold records in any way.
func (h holder) holds() bool { return len(h.arrays) > 0 || h.isMap() || h.isFrame() }

// String describes the record, and tells how to import the objects in it.
func (h holder) String() string {
	const several = "one record, whose fields %s have objects; to import those of the first: jq -c '.[%q][]' FILE | locus import -"
	if h.isFrame() {
		what, command := "fields are columns", "(.[keys_unsorted[0]] | keys_unsorted[]) as $i | map_values(.[$i])"
		if h.columns == 0 {
			what, command = `field "data" has rows`, ".columns as $c | .data[] | with_entries(.key |= $c[.])"
		}
		return fmt.Sprintf("one record, whose %s, as pandas writes them: df.to_json(orient='records') writes records; to import those of this file: jq -c '%s' FILE | locus import -", what, command)
	}
	switch n := len(h.arrays); n {
	case 0:
		return "one record, whose fields are objects; to import each of them: jq -c 'to_entries[] | {key} + .value' FILE | locus import -"
	case 1:
		return fmt.Sprintf("one record, whose field %q has objects; to import these: jq -c '.[%[1]q][]' FILE | locus import -", h.arrays[0])
	case 2:
		return fmt.Sprintf(several, fmt.Sprintf("%q and %q", h.arrays[0], h.arrays[1]), h.arrays[0])
	default:
		return fmt.Sprintf(several, fmt.Sprintf("%q, %q and %d more", h.arrays[0], h.arrays[1], n-2), h.arrays[0])
	}
}
