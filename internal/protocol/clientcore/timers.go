package clientcore

// timers is a binary heap of operations, ordered by the time at which each needs attention. It does not use
// container/heap because it is on the hot path: each operation passes through it twice.
type timers []timer

// timer has what the order needs, so that comparing reads no operations: with thousands of them, most are not in the
// processor's cache.
type timer struct {
	when Instant // that of the operation
	id   OpID
	op   *op
}

func (t timers) first() *op {
	if len(t) == 0 {
		return nil
	}
	return t[0].op
}

// set adds o with the given time, or moves it to that time.
func (t *timers) set(o *op, when Instant) {
	if o.slot < 0 {
		o.when, o.slot = when, len(*t)
		*t = append(*t, timer{when, o.id, o})
		t.up(o.slot)
		return
	}
	earlier := when < o.when
	o.when, (*t)[o.slot].when = when, when
	if earlier {
		t.up(o.slot)
	} else {
		t.down(o.slot)
	}
}

// remove removes o if it is in the heap.
func (t *timers) remove(o *op) {
	i := o.slot
	if i < 0 {
		return
	}
	last := len(*t) - 1
	moved := (*t)[last]
	(*t)[last] = timer{}
	*t = (*t)[:last]
	o.slot = -1
	if i == last {
		return
	}
	t.place(moved, i)
	t.up(i)
	t.down(moved.op.slot)
}

// less breaks ties by age, so that the order does not depend on the heap's shape.
func less(a, b *timer) bool {
	return a.when < b.when || a.when == b.when && a.id < b.id
}

func (t timers) place(x timer, i int) { t[i], x.op.slot = x, i }

func (t timers) up(i int) {
	x := t[i]
	for i > 0 {
		parent := (i - 1) / 2
		if !less(&x, &t[parent]) {
			break
		}
		t.place(t[parent], i)
		i = parent
	}
	t.place(x, i)
}

func (t timers) down(i int) {
	x := t[i]
	for {
		child := 2*i + 1
		if child >= len(t) {
			break
		}
		if child+1 < len(t) && less(&t[child+1], &t[child]) {
			child++
		}
		if !less(&t[child], &x) {
			break
		}
		t.place(t[child], i)
		i = child
	}
	t.place(x, i)
}
