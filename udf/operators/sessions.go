package operators

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// sessions divides whole numbers, which usually are times, into runs in which each is less than gap after the one before. Numbers
// may come in any order, and two parts can be merged, so the result depends on the data alone.
type sessions struct {
	gap    uint64
	list   []session
	joined int // so many of the first sessions are in order and apart
}

type session struct {
	start, end int64 // the first and the last number
	count      uint64
}

const (
	sessionsName = "sessions"
	sessionsSize = 48
	sessionSize  = 24
)

var noWholeNumber = &site{is: "sessions takes integers; seconds() converts a time to one"}

// parseSessions parses the arguments of sessions(x, gap).
func parseSessions(source, arguments string) (a aggregate, argument string, err error) {
	list := split([]string{arguments})
	if len(list) != 2 || strings.TrimSpace(list[0]) == "" {
		return a, "", fmt.Errorf("aggregate %q is not sessions(expression, gap), for example sessions(time, 1800)", source)
	}
	a = aggregates[sessionsName]
	if a.gap, err = strconv.ParseUint(strings.TrimSpace(list[1]), 10, 63); err != nil || a.gap == 0 {
		return a, "", fmt.Errorf("aggregate %q: the gap is %s, but must be an integer above 0, in the unit of the expression", source, strings.TrimSpace(list[1]))
	}
	return a, strings.TrimSpace(list[0]), nil
}

// add adds a session, and returns by how many bytes the memory grew. Sessions are joined whenever their number has doubled.
func (s *sessions) add(next session) (grown int) {
	before := cap(s.list)
	if s.list = append(s.list, next); len(s.list) > 2*s.joined {
		s.join()
	}
	return (cap(s.list) - before) * sessionSize
}

func (s *sessions) join() {
	slices.SortFunc(s.list, func(a, b session) int { return cmp.Compare(a.start, b.start) })
	out := s.list[:0]
	for _, next := range s.list {
		if last := len(out) - 1; last >= 0 && (next.start <= out[last].end || uint64(next.start-out[last].end) < s.gap) {
			out[last].end, out[last].count = max(out[last].end, next.end), out[last].count+next.count
		} else {
			out = append(out, next)
		}
	}
	s.list, s.joined = out, len(out)
}

// result returns the sessions as a JSON list; null if there is none.
func (s *sessions) result() value {
	s.join()
	if len(s.list) == 0 {
		return null
	}
	var text []byte
	for _, x := range s.list {
		text = fmt.Appendf(text, `,{"start":%d,"end":%d,"count":%d}`, x.start, x.end, x.count)
	}
	text[0] = '['
	return value{kind: kindJSON, text: append(text, ']')}
}

// append encodes the number of sessions and, for each, its distance from the end of the one before, its length and its count.
func (s *sessions) append(dst []byte) []byte {
	s.join()
	dst = binary.AppendUvarint(dst, uint64(len(s.list)))
	before := int64(0)
	for _, x := range s.list {
		dst = binary.AppendUvarint(binary.AppendUvarint(binary.AppendVarint(dst, x.start-before), uint64(x.end-x.start)), x.count)
		before = x.end
	}
	return dst
}

// read adds encoded sessions, and returns by how many bytes the memory grew.
func (s *sessions) read(d *decoder) (grown int) {
	var x session
	for n := d.Uvarint(); n > 0 && !d.Failed(); n-- {
		x.start = x.end + d.Varint()
		x.end, x.count = x.start+int64(d.Uvarint()), d.Uvarint()
		grown += s.add(x)
	}
	return grown
}
