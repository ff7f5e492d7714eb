package jsbuild

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"sort"
	"strings"
)

// lineTable is a source map in which the SDK can look up the frames of an error with little fuel.
type lineTable struct {
	entries []lineEntry
	names   []byte // of the files, each followed by a 0; the SDK's own files have an empty one
}

// lineEntry applies from a position in the bundle up to the next entry. Lines and columns count from 1.
type lineEntry struct{ Line, Column, NameOffset, SourceLine uint32 }

// encode returns the number of entries, the entries and the names. Numbers have 4 bytes.
func (t *lineTable) encode() []byte {
	b := binary.LittleEndian.AppendUint32(nil, uint32(len(t.entries)))
	b, _ = binary.Append(b, binary.LittleEndian, t.entries) // their size is fixed
	return append(b, t.names...)
}

// locate replaces the stack of an error of the engine's compiler with the line of the source file.
func (t *lineTable) locate(message string) string {
	text, position, _ := strings.Cut(message, "    at bundle:")
	var line uint32
	if _, err := fmt.Sscanf(position, "%d", &line); err != nil {
		if strings.HasPrefix(message, "SyntaxError") { // only these have no position
			message += ", in a regular expression; the type checker tsc names its line"
		}
		return message
	}
	e := t.entries[sort.Search(len(t.entries), func(i int) bool { return t.entries[i].Line > line })-1]
	name, _, _ := strings.Cut(string(t.names[e.NameOffset:]), "\x00")
	return fmt.Sprintf("%s:%d: %s", name, e.SourceLine, text)
}

func newLineTable(sourceMap []byte) (*lineTable, error) {
	var m struct {
		Sources  []string
		Mappings string
	}
	if err := json.Unmarshal(sourceMap, &m); err != nil {
		return nil, err
	}
	names, offsets := []byte{0}, make([]int, len(m.Sources))
	for i, name := range m.Sources {
		if !strings.HasPrefix(name, sdkPrefix) {
			offsets[i], names = len(names), append(append(names, name...), 0)
		}
	}
	entries := []lineEntry{{}}
	var source, sourceLine int
	for line, segments := range strings.Split(m.Mappings, ";") {
		column := 0
		for segment := range strings.SplitSeq(segments, ",") {
			deltas := decodeVLQ(segment)
			if len(deltas) < 3 {
				continue
			}
			column = column + deltas[0]
			source = source + deltas[1]
			sourceLine = sourceLine + deltas[2]
			entry := lineEntry{uint32(line + 1), uint32(column + 1), uint32(offsets[source]), uint32(sourceLine + 1)}
			last := entries[len(entries)-1]
			if column == deltas[0] { // the engine reports column 1 where it knows only the line
				entry.Column = 0
			}
			if entry.NameOffset != last.NameOffset || entry.NameOffset != 0 && entry.SourceLine != last.SourceLine {
				entries = append(entries, entry)
			}
		}
	}
	return &lineTable{entries, names}, nil
}

// decodeVLQ decodes the numbers of a segment (ECMA-426). A digit has five bits of a number and a bit that says whether
// more follow. The lowest bit of a number is its sign.
func decodeVLQ(segment string) (numbers []int) {
	const digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
	n, shift := 0, 0
	for _, c := range segment {
		digit := strings.IndexRune(digits, c)
		n, shift = n|(digit&31)<<shift, shift+5
		if digit < 32 {
			numbers = append(numbers, (n>>1)*(1-2*(n&1)))
			n, shift = 0, 0
		}
	}
	return numbers
}
