package ophistory

// observed returns the value that an answered operation found in the register when it took effect.
func (o *Operation) observed() (Value, bool) {
	switch {
	case o.Output.Unknown:
	case o.Input.Kind == Get, o.Output.Failed:
		return o.Output.Value, true
	case o.Input.Kind == CompareAndSwap:
		return o.Input.Old, true
	}
	return Value{}, false
}

// unique says whether each value was written at most once, which reduce relies on.
func unique(ops []Operation) bool {
	written := make(map[Value]bool)
	for i := range ops {
		o := &ops[i]
		if o.Output.Failed || o.Input.Kind == Get || o.Input.Kind == Delete {
			continue
		}
		if v := o.Input.New; !v.Exists || written[v] {
			return false
		}
		written[o.Input.New] = true
	}
	return true
}

// reduce simplifies the history of one key, to shorten the search for a linearization. What makes the search long are
// writes of unknown outcome: they never return, so each is concurrent with everything after it, and n of them may have
// taken effect in 2^n combinations. The reduced history is linearizable if and only if the whole one is. legal is false
// if it is evident that neither is.
//
// REQUIRES: unique(ops), and operations of unknown outcome return at Never.
//
// An answered operation is a read (of the value that it found: a Get, a failed comparison, or a successful one), a
// write, or both. Apart from these, only a comparison of unknown outcome depends on the value of a register. This gives
// five rules:
//
//  1. A put or swap of unknown outcome whose value was found has taken effect, and did so before the first operation
//     that found the value returned. So that time can be taken as its return time. If it is a swap, it was successful,
//     so its old value was found too, no later than that time, and the rule applies again to the write of the old
//     value. Acknowledged writes are shortened in the same way.
//  2. A put or swap of unknown outcome whose value was not found is removed. If the history without it is linearizable,
//     then so is the history with it: it can take effect at the end, where a put is always legal, and so is a swap,
//     whether its comparison holds or not. Conversely, take a linearization of the history with such operations, and
//     remove all of them. No operation read their values: neither an answered one nor, by rule 1, a swap of unknown
//     outcome whose value was found. So no operation between a removed write and the next remaining write reads the
//     register, and the removal makes no difference to them.
//  3. A delete of unknown outcome is removed if no operation that found no value returned after the delete's call, for
//     the same reason as in rule 2. The other deletes stay, because they don't write a unique value; see search.
//  4. A read of unknown outcome carries no information.
//  5. If a value was never written, or was found before its write began, there is no linearization.
//
// reduce ignores timestamps: CheckOrder checks that they agree with real time, and registers must be linearizable
// whatever the timestamps are. Values that expire must not occur in such a history, because they disappear without a
// write.
func reduce(ops []Operation) (reduced []Operation, legal bool) {
	r := findings{writers: make(map[Value]*Operation), until: make(map[Value]Instant)}
	for i := range ops {
		if o := &ops[i]; o.Input.New.Exists && !o.Output.Failed {
			r.writers[o.Input.New] = o
		}
	}
	for i := range ops {
		if v, ok := ops[i].observed(); ok {
			r.found(v, ops[i].Return)
		}
	}
	for v, until := range r.until {
		if w := r.writers[v]; w == nil || until < w.Call {
			return nil, false
		}
	}
	var deletes []Operation
	nothing := Instant(-1) // return time of the last operation that found no value
	for _, o := range ops {
		if o.Output.Unknown && o.Input.Kind == Delete {
			deletes = append(deletes, o)
			continue
		}
		if !r.shorten(&o) {
			continue
		}
		if v, ok := o.observed(); ok && !v.Exists {
			nothing = max(nothing, o.Return)
		}
		reduced = append(reduced, o)
	}
	for _, o := range deletes {
		if o.Call <= nothing {
			reduced = append(reduced, o)
		}
	}
	return reduced, true
}

// findings has the write of each value, and the time when the first operation that found the value had returned.
type findings struct {
	writers map[Value]*Operation
	until   map[Value]Instant
}

// found records that v was in the register before t, and applies rule 1 to the writes before it.
func (r *findings) found(v Value, t Instant) {
	for v.Exists {
		if before, ok := r.until[v]; ok && before <= t {
			return
		}
		r.until[v] = t
		w := r.writers[v]
		if w == nil || w.Input.Kind != CompareAndSwap {
			return
		}
		v, t = w.Input.Old, min(t, w.Return)
	}
}

// shorten applies rules 1 and 2 to an operation other than a delete of unknown outcome. It returns false if the
// operation is removed.
func (r *findings) shorten(o *Operation) bool {
	if until, ok := r.until[o.Input.New]; ok && !o.Output.Failed {
		o.Return = min(o.Return, until)
		o.Output.Unknown = false
	}
	return !o.Output.Unknown
}
