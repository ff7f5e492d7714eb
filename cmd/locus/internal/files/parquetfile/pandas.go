package parquetfile

import (
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// rangeIndex is an index of evenly spaced integers. pandas stores no column for it, but describes it in the metadata.
type rangeIndex struct {
	name              string
	start, stop, step int64
	// quoted says that its values become strings.
	quoted bool
}

// rangeIndexOf returns the index that the entry "pandas" of the metadata describes, or nil. An index without a name only
// numbers the rows, and is ignored.
func rangeIndexOf(entry string) *rangeIndex {
	var frame struct {
		Indexes []json.RawMessage `json:"index_columns"` // the name of a column, or an object
	}
	var index struct {
		Kind              string
		Name              json.RawMessage
		Start, Stop, Step int64
	}
	if json.Unmarshal([]byte(entry), &frame) != nil || len(frame.Indexes) != 1 || json.Unmarshal(frame.Indexes[0], &index) != nil {
		return nil
	}
	var name string
	if json.Unmarshal(index.Name, &name) != nil { // the name of a column can be a number
		name = string(index.Name)
	}
	if index.Kind != "range" || index.Step == 0 || name == "" {
		return nil
	}
	return &rangeIndex{name: name, start: index.Start, stop: index.Stop, step: index.Step}
}

// rows returns the number of values from start up to stop, which is not one of them.
func (x *rangeIndex) rows() int64 {
	distance, step := uint64(x.stop-x.start), uint64(x.step)
	if x.start == x.stop || x.stop < x.start != (x.step < 0) {
		return 0
	}
	if x.step < 0 {
		distance, step = -distance, -step
	}
	return int64((distance-1)/step + 1)
}

// appendField appends the field of a row after a comma.
func (x *rangeIndex) appendField(dst []byte, row int64) []byte {
	dst = append(output.AppendText(append(dst, ','), x.name), ':')
	at := len(dst)
	dst = strconv.AppendInt(dst, x.start+row*x.step, 10)
	if x.quoted {
		return quote(dst, at)
	}
	return dst
}

// addIndex makes a column of an index, or notes why it can't. Each file of a dataset with partitions describes the index
// of the whole frame, and nothing says which of its values belong to the file.
func (r *Reader) addIndex(x *rangeIndex) {
	const lost = "the index %q of pandas is not imported, because %s: write the file with to_parquet(index=True)"
	switch {
	case r.Has(x.name):
		r.lost = fmt.Sprintf(lost, x.name, "a column has its name")
	case x.rows() != r.Rows():
		r.lost = fmt.Sprintf(lost, x.name, fmt.Sprintf("it describes %s and the file has %d", output.Quantity(x.rows(), "row"), r.Rows()))
	default:
		r.index = x
	}
}
