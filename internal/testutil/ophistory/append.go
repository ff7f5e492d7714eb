package ophistory

import (
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/internal/base/lists"
)

// Step is one operation of a transaction on a key that holds a list of numbers. Every list begins empty.
type Step struct {
	Key string
	// Append is the number that is appended, which no other step of the history appends. 0: the step is a read.
	Append uint64
	// List is what a read saw, the transaction's own earlier appends included. The checker does not modify it, so
	// steps may share its memory.
	List []uint64
}

func (s Step) String() string {
	if s.Append != 0 {
		return fmt.Sprintf("append %d to %q", s.Append, s.Key)
	}
	return fmt.Sprintf("read %q = %s", s.Key, formatList(s.List))
}

// Outcome is what a client knows about its transaction.
type Outcome int

// The outcomes.
const (
	Committed Outcome = iota
	// Aborted says that the transaction had no effect. Its reads are ignored, because they were never validated.
	Aborted
	// Indeterminate says that the transaction may commit at any time after its call, or never. Its Return is ignored.
	// If another transaction has read one of its appends, it has committed, and its reads count. So a read whose result
	// is unknown must be left out of its steps.
	Indeterminate
)

func (o Outcome) String() string { return [...]string{"committed", "aborted", "indeterminate"}[o] }

// Transaction is one transaction of a client. A single get or a snapshot is a transaction that only reads.
type Transaction struct {
	Client       int
	Steps        []Step
	Outcome      Outcome
	Call, Return Instant
	// Via says how the client ran it, such as "HTTP callback". It may be empty, and no check uses it.
	Via string
}

func (t Transaction) String() string {
	until := fmt.Sprint(t.Return)
	if t.Outcome == Indeterminate {
		until = "?"
	}
	steps := lists.Map(t.Steps, Step.String)
	return fmt.Sprintf("[%d, %s] client %d, %s: %s", t.Call, until, t.Client, t.Outcome, strings.Join(steps, "; "))
}

// Anomaly is a way in which a history fails to be strictly serializable. The names with a G are from Adya's thesis,
// "Weak Consistency" (1999).
type Anomaly string

// The anomalies.
const (
	GarbageRead           Anomaly = "garbage read"
	DuplicateAppend       Anomaly = "duplicate append"
	AbortedRead           Anomaly = "aborted read (G1a)"
	IntermediateRead      Anomaly = "intermediate read (G1b)"
	IncompatibleOrders    Anomaly = "incompatible orders"
	InternalInconsistency Anomaly = "internal inconsistency"
	LostUpdate            Anomaly = "lost update"
	WriteCycle            Anomaly = "write cycle (G0)"
	CircularFlow          Anomaly = "circular information flow (G1c)"
	ReadSkew              Anomaly = "read skew (G-single)"
	WriteSkew             Anomaly = "write skew (G2)"
	StaleRead             Anomaly = "stale read"
	RealTimeOrder         Anomaly = "order against real time"
)

// AppendError reports an anomaly. Its text calls the transaction with index i "Ti".
type AppendError struct {
	Anomaly Anomaly
	Key     string // a key that is involved
	// Transactions are the indexes of the transactions that are involved; of a cycle, in its order.
	Transactions []int
	// Reason explains the anomaly, and then lists the transactions, one on each line.
	Reason string
	// Cycle has the dependency that leads from each of Transactions to the next, and from the last to the first. It is nil
	// if the anomaly is not a cycle.
	Cycle []Dependency
}

// Dependency is a reason why one transaction must precede another.
type Dependency struct {
	Kind string // "ww", "wr", "rw" or "real time"
	Key  string // empty for real time
}

func (e *AppendError) Error() string { return fmt.Sprintf("history: %s: %s", e.Anomaly, e.Reason) }

// CheckAppends checks that transactions on lists are strictly serializable. An anomaly is reported as *AppendError;
// any other error means that the history is malformed. The result depends only on ts.
//
// The method is that of Kingsbury and Alvaro, "Elle: Inferring Isolation Anomalies from Experimental Observations"
// (VLDB 2020). All reads of a key must be prefixes of the longest one, which thereby gives the order of the key's
// appends. From these orders and from real time follows which transaction must precede which (dependency.go). The
// history is strictly serializable if these dependencies have no cycle.
//
// The time is linear in the steps and in the lengths of the lists read, plus one sort of the transactions. A history
// should end with a read of every key: a lost append shows only in a later read.
func CheckAppends(ts []Transaction) error {
	h := &appendHistory{ts: ts, counts: make([]bool, len(ts)), appends: map[uint64]*appended{}, byKey: map[string]*list{}}
	for _, pass := range []func() error{h.indexAppends, h.collectReads, h.checkReads, h.checkCycles} {
		if err := pass(); err != nil {
			return err
		}
	}
	return nil
}

// appendHistory is the state of CheckAppends. Its maps are never iterated, so that the result is deterministic.
type appendHistory struct {
	ts      []Transaction
	counts  []bool // by transaction: it is known to have committed
	pending []int  // transactions that count, and whose reads are not collected yet
	appends map[uint64]*appended
	byKey   map[string]*list
	lists   []*list // in the order of first use
}

// appended is what is known about one appended number.
type appended struct {
	writer   int
	list     *list
	previous *appended // the writer's previous append to the same key
	final    bool      // the writer's last append to this key
	seen     bool      // it is in list.order
}

// list is what is known about one key.
type list struct {
	key     string
	values  []uint64 // all that transactions tried to append
	order   []uint64 // the longest read
	longest int      // the transaction that read order
	reads   []listRead
}

// listRead says that a transaction found order[:length], apart from its own appends.
type listRead struct {
	reader, length int
	own            *appended // the reader's first append to the key; nil if there is none
}

func (h *appendHistory) list(key string) *list {
	l := h.byKey[key]
	if l == nil {
		l = &list{key: key}
		h.byKey[key], h.lists = l, append(h.lists, l)
	}
	return l
}

// indexAppends finds the writer of each number.
func (h *appendHistory) indexAppends() error {
	for i, t := range h.ts {
		if t.Outcome == Committed && t.Return < t.Call {
			return fmt.Errorf("history: malformed: T%d returns before its call", i)
		}
		for _, s := range t.Steps {
			if s.Append == 0 {
				continue
			}
			if other := h.appends[s.Append]; other != nil {
				return fmt.Errorf("history: malformed: both T%d and T%d append %d", other.writer, i, s.Append)
			}
			l := h.list(s.Key)
			a := &appended{writer: i, list: l, final: true}
			if n := len(l.values); n > 0 && h.appends[l.values[n-1]].writer == i {
				a.previous = h.appends[l.values[n-1]]
				a.previous.final = false
			}
			h.appends[s.Append], l.values = a, append(l.values, s.Append)
		}
	}
	return nil
}

// collectReads collects the reads of committed transactions, and of the indeterminate ones that these reads reveal.
func (h *appendHistory) collectReads() error {
	for i, t := range h.ts {
		if t.Outcome == Committed {
			h.count(i)
		}
	}
	for next := 0; next < len(h.pending); next++ {
		if err := h.collect(h.pending[next]); err != nil {
			return err
		}
	}
	return nil
}

func (h *appendHistory) count(i int) {
	if !h.counts[i] {
		h.counts[i], h.pending = true, append(h.pending, i)
	}
}

// keyUse is what one transaction has done with one key so far.
type keyUse struct {
	own   []uint64
	found []uint64 // what it read, without its own appends
	read  int      // 1 + the index of its entry in list.reads; 0: it has not read the key
}

// collect checks that the reads of a transaction agree with its own steps, and records the first of each key.
func (h *appendHistory) collect(i int) error {
	uses := make(map[string]keyUse)
	for _, s := range h.ts[i].Steps {
		l := h.list(s.Key)
		use := uses[s.Key]
		n := len(s.List) - len(use.own)
		switch {
		case s.Append != 0:
			use.own = append(use.own, s.Append)
		case n < 0 || !slices.Equal(s.List[n:], use.own):
			return h.anomaly(InternalInconsistency, s.Key, []int{i}, "T%d appended %s to %q, and then read %s",
				i, formatList(use.own), s.Key, formatList(s.List))
		case use.read == 0:
			if err := h.observe(i, l, s.List[:n]); err != nil {
				return err
			}
			use.found, use.read = s.List[:n], len(l.reads)
		case !slices.Equal(s.List[:n], use.found):
			return h.anomaly(InternalInconsistency, s.Key, []int{i}, "apart from its own appends, T%d read %q as %s, and then as %s",
				i, s.Key, formatList(use.found), formatList(s.List[:n]))
		}
		if use.read > 0 && len(use.own) > 0 {
			l.reads[use.read-1].own = h.appends[use.own[0]]
		}
		uses[s.Key] = use
	}
	return nil
}

// observe records a read, which must agree with the longest one so far and may extend it.
func (h *appendHistory) observe(reader int, l *list, found []uint64) error {
	same := 0
	for same < min(len(found), len(l.order)) && found[same] == l.order[same] {
		same++
	}
	for at := same; at < len(found); at++ {
		if err := h.checkElement(reader, l, found, at); err != nil {
			return err
		}
		if at < len(l.order) {
			return h.anomaly(IncompatibleOrders, l.key, []int{l.longest, reader}, "at index %d of %q, T%d read %d and T%d read %d",
				at, l.key, l.longest, l.order[at], reader, found[at])
		}
		a := h.appends[found[at]]
		if a.previous != nil && !a.previous.seen {
			return h.anomaly(InternalInconsistency, l.key, []int{a.writer, reader},
				"T%d read %d in %q, and what T%d appended before it does not precede it", reader, found[at], l.key, a.writer)
		}
		a.seen = true
		h.count(a.writer)
	}
	if len(found) > len(l.order) {
		l.order, l.longest = found, reader
	}
	l.reads = append(l.reads, listRead{reader: reader, length: len(found)})
	return nil
}

// checkElement checks that found[at] may be in the list at all.
func (h *appendHistory) checkElement(reader int, l *list, found []uint64, at int) error {
	n := found[at]
	switch a := h.appends[n]; {
	case a == nil || a.list != l:
		return h.anomaly(GarbageRead, l.key, []int{reader}, "T%d read %d in %q, and nobody appended it there", reader, n, l.key)
	case h.ts[a.writer].Outcome == Aborted:
		return h.anomaly(AbortedRead, l.key, []int{a.writer, reader}, "T%d read %d in %q, and its writer T%d was aborted",
			reader, n, l.key, a.writer)
	case a.seen && slices.Contains(found[:at], n):
		return h.anomaly(DuplicateAppend, l.key, []int{a.writer, reader}, "T%d read %d twice in %q, and T%d appended it once",
			reader, n, l.key, a.writer)
	}
	return nil
}

// checkReads finds the anomalies that need the complete order of one key, but no graph.
func (h *appendHistory) checkReads() error {
	for _, l := range h.lists {
		updaters := make(map[int]int) // by the length that it read: a transaction that also appended
		for _, r := range l.reads {
			if err := h.checkRead(l, r); err != nil {
				return err
			}
			if r.own == nil {
				continue
			}
			if other, ok := updaters[r.length]; ok {
				err := h.anomaly(LostUpdate, l.key, []int{other, r.reader},
					"T%d and T%d both found %s in %q and appended to it, so each must precede the other",
					other, r.reader, formatList(l.order[:r.length]), l.key)
				missed := edge{kind: readWrite, list: l}.dependency()
				err.Cycle = []Dependency{missed, missed}
				return err
			}
			updaters[r.length] = r.reader
		}
	}
	return nil
}

func (h *appendHistory) checkRead(l *list, r listRead) error {
	found := l.order[:r.length]
	if len(found) == 0 {
		return nil
	}
	if r.own != nil && r.own.seen && slices.ContainsFunc(found, func(n uint64) bool { return h.appends[n] == r.own }) {
		return h.anomaly(InternalInconsistency, l.key, []int{r.reader}, "T%d found its own append in %q before it made it", r.reader, l.key)
	}
	if n := found[len(found)-1]; !h.appends[n].final {
		writer := h.appends[n].writer
		return h.anomaly(IntermediateRead, l.key, []int{writer, r.reader}, "T%d read %q up to %d, and its writer T%d appended more to it",
			r.reader, l.key, n, writer)
	}
	return nil
}

func (h *appendHistory) anomaly(a Anomaly, key string, involved []int, format string, args ...any) *AppendError {
	var reason strings.Builder
	fmt.Fprintf(&reason, format, args...)
	involved = slices.Compact(involved)
	for _, i := range involved {
		fmt.Fprintf(&reason, "\n  T%d: %s", i, h.ts[i])
	}
	return &AppendError{Anomaly: a, Key: key, Transactions: involved, Reason: reason.String()}
}

// formatList formats a list; of a long one, only the end.
func formatList(list []uint64) string {
	const shown = 8
	if len(list) <= shown {
		return fmt.Sprint(list)
	}
	return fmt.Sprintf("[(%d more) %s", len(list)-shown, fmt.Sprint(list[len(list)-shown:])[1:])
}
