package parquetfile

import (
	"encoding/base64"
	"fmt"

	flatbuffers "github.com/google/flatbuffers/go"
	"github.com/tidwall/gjson"
)

// The numbers of the fields of Arrow's tables, and of its types, from Message.fbs and Schema.fbs of its specification.
const (
	messageHeader = 2
	schemaFields  = 1
	fieldName     = 0
	fieldTypeCode = 2
	fieldType     = 3
	fieldChildren = 5
	fieldMetadata = 6
	durationUnit  = 0
	entryKey      = 0
	entryValue    = 1

	arrowStruct   = 13
	arrowDuration = 18
)

// The limits of the search for units. The tables of a damaged schema can refer to each other.
const (
	maxArrowTables = 1 << 20
	maxArrowDepth  = 64
	maxUnits       = 10
)

// unitsOf describes the columns whose integers have a unit that only the entry "ARROW:schema" of the metadata gives.
// pandas, Polars and all libraries of Arrow write it: a message of Arrow's IPC format, in base64.
func unitsOf(entry string) (remarks []string) {
	if entry == "" {
		return nil
	}
	s := unitSearch{left: maxArrowTables}
	if err := s.message(entry); err != nil {
		return []string{"the entry ARROW:schema of the metadata is damaged, so the units of any durations are unknown"}
	}
	if s.more > 0 {
		return append(s.remarks, fmt.Sprintf("and %d more with units", s.more))
	}
	return s.remarks
}

type unitSearch struct {
	remarks []string
	more    int // remarks beyond maxUnits
	left    int // tables that may still be visited
}

func (s *unitSearch) message(entry string) (err error) {
	defer catch(&err) // the library does not check offsets
	b, err := base64.StdEncoding.DecodeString(entry)
	if err != nil {
		return err
	}
	const continuation, prefix = 0xffffffff, 4 // the marker is optional, and a length follows it
	if flatbuffers.GetUint32(b) == continuation {
		b = b[prefix:]
	}
	b = b[prefix:]
	message := arrowTable{flatbuffers.Table{Bytes: b, Pos: flatbuffers.GetUOffsetT(b)}}
	s.each(message.table(messageHeader), schemaFields, func(f arrowTable) { s.field(f, f.text(fieldName), 0) })
	return nil
}

func (s *unitSearch) field(f arrowTable, path string, depth int) {
	code := f.GetByteSlot(slot(fieldTypeCode), 0)
	if code == arrowDuration {
		const byDefault = 1
		t := f.table(fieldType)
		unit := [...]string{"seconds", "milliseconds", "microseconds", "nanoseconds"}[t.GetInt16Slot(slot(durationUnit), byDefault)]
		s.add("column %q has durations in %s", path, unit)
	}
	var extension, settings string
	s.each(f, fieldMetadata, func(e arrowTable) {
		switch e.text(entryKey) {
		case "ARROW:extension:name":
			extension = e.text(entryValue)
		case "ARROW:extension:metadata":
			settings = e.text(entryValue)
		}
	})
	if extension == "pandas.period" {
		s.add("column %q counts periods of the frequency %q since 1970 (astype(str) in pandas writes them as strings)", path, gjson.Get(settings, "freq").Str)
	}
	if depth == maxArrowDepth {
		return
	}
	s.each(f, fieldChildren, func(child arrowTable) {
		if code == arrowStruct {
			s.field(child, path+"."+child.text(fieldName), depth+1)
		} else { // the name of the element of a list is not in the JSON
			s.field(child, path, depth+1)
		}
	})
}

func (s *unitSearch) add(format, path, unit string) {
	if len(s.remarks) == maxUnits {
		s.more++
		return
	}
	s.remarks = append(s.remarks, fmt.Sprintf(format, path, unit))
}

// each visits the tables in a field that is a vector.
func (s *unitSearch) each(t arrowTable, field int, visit func(arrowTable)) {
	at := t.offset(field)
	for i := 0; at != 0 && i < t.VectorLen(at) && s.left > 0; i++ {
		s.left--
		visit(t.indirect(t.Vector(at) + flatbuffers.UOffsetT(i*flatbuffers.SizeUOffsetT)))
	}
}

// arrowTable is a table of FlatBuffers whose fields are addressed by their numbers.
type arrowTable struct{ flatbuffers.Table }

// slot returns the position of a field in a vtable, which begins with two sizes.
func slot(field int) flatbuffers.VOffsetT {
	return flatbuffers.VOffsetT((flatbuffers.VtableMetadataFields + field) * flatbuffers.SizeVOffsetT)
}

// offset returns the position of a field in the table, or 0 if it is absent.
func (t arrowTable) offset(field int) flatbuffers.UOffsetT {
	return flatbuffers.UOffsetT(t.Offset(slot(field)))
}

func (t arrowTable) indirect(at flatbuffers.UOffsetT) arrowTable {
	return arrowTable{flatbuffers.Table{Bytes: t.Bytes, Pos: t.Indirect(at)}}
}

func (t arrowTable) table(field int) arrowTable { return t.indirect(t.Pos + t.offset(field)) }

// text returns the beginning of a string, which is enough for a message.
func (t arrowTable) text(field int) string {
	if t.offset(field) == 0 {
		return ""
	}
	b := t.ByteVector(t.Pos + t.offset(field))
	return string(b[:min(len(b), maxName)])
}
