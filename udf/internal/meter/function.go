package meter

import "math"

// function rewrites one function. plan reads the body and records in events what must be inserted where; write then
// produces the new body.
type function struct {
	m   *rewriter
	r   *reader
	out []byte

	frames    []int32 // the enclosing labels, innermost last, as indices of labels
	labels    []label
	events    []event
	targets   []int32 // targets of br_table and of br_if with values, as indices of labels
	pending   int32   // cost that is executed but not charged yet; the same on every path to here
	unchecked int32   // maximum number of instructions since the last check of the fuel
	dead      bool    // the code being read is unreachable
	recent    [2]int  // the positions of the last two instructions before the current one
	dispatch  dispatcher

	params  int
	locals  int // number of parameters and locals of the original function
	results []byte
	// fuelInLocal says that the fuel is kept in a local. This pays off in functions with a loop: a Go guest took 2.0
	// times as long as unmetered with all its fuel in the global, 1.35 times with locals in functions with a loop,
	// and 1.39 times with locals in every function.
	fuelInLocal   bool
	operandLocals bool // whether locals for the operands of bulk instructions are needed
	// limits has, for each short form, the exclusive upper bound of the number that follows the opcode.
	limits [shortForms]byte
}

// Bounds on one function.
const (
	// maxLocals is the limit that other engines have, too. The compiler allocates memory for each local.
	maxLocals = 50_000
	// maxEvents bounds the memory of rewriting: 24 bytes for each event, and twice as much for each label.
	maxEvents = 1 << 20
)

// maxUncheckedAtReturn is how many instructions may have run since the last check of the fuel when a function
// returns. Without this limit, thousands of nested calls could each run to their end after the fuel is used up.
const maxUncheckedAtReturn = 64

// label is a block, loop or if, or the function itself. Branches to a label meet at its join: the start of a loop, or
// the end of any other label. Labels are referred to by their index in function.labels.
type label struct {
	op           byte
	dead         bool  // its start is unreachable
	table        bool  // a br_table has a branch to it
	zeroPending  bool  // nothing may be pending at its join, because a branch to it has no place to charge a difference
	hasCall      bool  // it contains a call that the module itself makes
	depth        int32 // number of enclosing labels
	parent       int32 // the innermost enclosing label
	values       int32 // number of values that a branch to it passes
	branches     int32 // number of reachable branches to it
	doubledLoops int32 // number of enclosing doubled loops, including itself; set after plan
	// pending and unchecked are the function's values at the start of the label. minPending is the smallest pending
	// cost, and maxUnchecked the largest number of unchecked instructions, on any path to the join.
	pending, unchecked, minPending, maxUnchecked int32
	// joinPending is the pending cost at the join. Paths with more pending cost charge the difference before they
	// reach it. It is final once the end of the label has been read.
	joinPending int32
}

// unreached takes the place of the pending cost in unreachable code.
const unreached = -1

// checksFuel reports whether the fuel is checked in each iteration: the label is a loop with a reachable branch to
// it.
func (l *label) checksFuel() bool { return l.op == opLoop && l.branches > 0 }

// isDoubled reports whether a loop is written as two nested loops, so that refill is called outside of the inner one.
// If a loop contains a call, compilers store every value that the loop changes to the stack in each iteration. A loop
// that only counts takes 1.0 times as long with metering as without, and took 2.7 times as long with the call inside.
func (l *label) isDoubled() bool { return l.checksFuel() && !l.hasCall && l.values == 0 }

// checksAtBranch reports whether the fuel is checked before the only branch to a loop, instead of at the start of the
// loop.
func (l *label) checksAtBranch() bool { return l.isDoubled() && l.branches == 1 && !l.table }

// join records a path that reaches the label's join.
func (l *label) join(pending, unchecked int32) {
	if pending != unreached {
		l.minPending, l.maxUnchecked = min(l.minPending, pending), max(l.maxUnchecked, unchecked)
	}
}

// event is a place in the body where code is inserted or replaced.
type event struct {
	at, end int32 // the bytes of the body that it replaces
	pending int32 // the pending cost at this place, or unreached
	label   int32 // the label that it concerns
	n       int32 // the sub-opcode; for a branch, the innermost label that contains it
	kind    eventKind
	check   bool // check the fuel before this return
}

type eventKind uint8

const (
	eventLoop eventKind = iota
	eventElse
	eventEnd
	eventBranch
	eventBranchIf
	eventTargets   // br_table, and br_if with values; label is the position of the first target in function.targets
	eventUnreached // an unreachable branch; label is as for eventTargets
	eventReturn
	eventCall
	eventBulk
	eventGrow
)

func (f *function) rewrite(m *rewriter, r *reader, s signature) {
	*f = function{m: m, r: r, out: f.out[:0], frames: f.frames[:0], labels: f.labels[:0], events: f.events[:0], targets: f.targets[:0],
		params: s.params, results: s.results}
	f.declarations()
	start := r.Offset()
	f.plan()
	if r.Failed() {
		return
	}
	for i := range f.labels {
		l := &f.labels[i]
		if i > 0 {
			l.doubledLoops = f.labels[l.parent].doubledLoops
		}
		if l.isDoubled() {
			l.doubledLoops++
		}
	}
	f.write(start)
}

// declarations reads the declarations of locals.
func (f *function) declarations() {
	total := uint64(f.params)
	for n := f.r.u32(); n > 0 && !f.r.Failed(); n-- {
		if total += uint64(f.r.u32()); total > maxLocals {
			f.r.FailWith(refuse("it has %d locals, more than the limit of %d", total, maxLocals))
		}
		f.r.valueType()
	}
	f.locals = int(total)
	f.limits = [...]byte{shortNumber: 0x80, shortLocal: byte(min(f.locals, 0x80)), shortGlobal: byte(min(f.m.globals, 0x80)), shortForms - 1: 0}
}

// plan reads the instructions and records the events.
func (f *function) plan() {
	f.begin(label{values: int32(len(f.results))})
	for len(f.frames) > 0 && !f.r.Failed() {
		f.skipShortForms()
		at := f.r.Offset()
		f.instruction()
		f.recent = [2]int{f.recent[1], at}
	}
	if f.r.Len() > 0 {
		f.r.FailWith(Error("it has code after its end"))
	}
}

// begin adds a label and makes it the innermost one.
func (f *function) begin(l label) {
	if len(f.frames) > 0 {
		l.parent = f.innermost()
	}
	l.depth = int32(len(f.frames))
	l.dead = f.dead
	l.pending = f.pending
	l.unchecked = f.unchecked
	l.minPending = math.MaxInt32
	f.frames = append(f.frames, int32(len(f.labels)))
	f.labels = append(f.labels, l)
	f.bounded(len(f.labels))
}

// innermost returns the innermost label that encloses the current instruction.
func (f *function) innermost() int32 { return f.frames[len(f.frames)-1] }

// event records an event for the instruction that was read from position at on. The code that is written for it must
// charge the cost that is pending here.
func (f *function) event(at int, e event) {
	e.at = int32(at)
	e.end = int32(f.r.Offset())
	e.pending = f.pendingCost()
	f.events = append(f.events, e)
	f.bounded(len(f.events))
}

func (f *function) bounded(n int) {
	if n > maxEvents {
		f.r.FailWith(refuse("it has more than %d blocks, branches and calls", maxEvents))
	}
}

// pendingCost returns the pending cost here, or unreached.
func (f *function) pendingCost() int32 {
	if f.dead {
		return unreached
	}
	return f.pending
}

// skipShortForms reads instructions that matter only by their cost, as long as they have their usual short encodings.
// It is the fast path of reading.
func (f *function) skipShortForms() {
	b := f.r.b
	at := f.r.Offset()
	cost := int32(0)
reading:
	for at+2 < len(b) {
		start := at
		switch form := shortFormOf[b[at]]; form {
		case notShort:
			break reading
		case shortBare:
			at++
		case shortAccess:
			if b[at+1]|b[at+2] >= 0x80 {
				break reading
			}
			at += 3
		default:
			if b[at+1] >= f.limits[form] {
				break reading
			}
			at += 2
		}
		f.recent = [2]int{f.recent[1], start}
		cost++
	}
	f.r.Take(uint64(at - f.r.Offset()))
	f.pending, f.unchecked = f.pending+cost, f.unchecked+cost
}

func (f *function) instruction() {
	r := f.r
	at := r.Offset()
	op := r.Byte()
	if !isStructural(op) {
		f.pending, f.unchecked = f.pending+1, f.unchecked+1
	}
	switch immediates[op] {
	case special:
		f.special(at, op)
	default:
		f.plain(immediates[op], op, -1)
	}
	if op == opUnreachable {
		f.dead = true
	}
}

// isStructural reports whether an instruction only structures the code. Such instructions are free, because the
// compiler generates no code for them.
func isStructural(op byte) bool {
	switch op {
	case opNop, opBlock, opLoop, opElse, opEnd:
		return true
	}
	return false
}

// plain skips the immediates of an instruction that matters only by its cost.
func (f *function) plain(i immediate, op byte, sub int) {
	r := f.r
	switch i {
	case none:
	case one:
		r.Byte()
	case two:
		r.Take(2)
	case sixteen:
		r.Take(16)
	case index:
		r.u32()
	case indexes:
		r.u32()
		r.u32()
	case memory:
		r.u32()
		r.u32()
	case lane:
		r.u32()
		r.u32()
		r.Byte()
	case signed32:
		r.signed(5)
	case signed64:
		r.signed(10)
	case four:
		r.Take(4)
	case eight:
		r.Take(8)
	default:
		if sub >= 0 {
			r.FailWith(refuse("it has the instruction %#x %d, which is not supported", op, sub))
		} else {
			r.FailWith(refuse("it has the instruction %#x,%s which is not supported", op, feature(op)))
		}
	}
}

func (f *function) special(at int, op byte) {
	r := f.r
	switch op {
	case opBlock, opLoop, opIf:
		f.open(at, op)
	case opElse:
		f.elsePart(at)
	case opEnd:
		f.close(at)
	case opBr, opBrIf, opBrTable:
		f.branch(at, op)
	case opReturn:
		f.event(at, event{kind: eventReturn, n: f.innermost(), check: f.unchecked > maxUncheckedAtReturn})
		f.dead = true
	case opCall:
		r.below(uint32(len(f.m.funcs)), "function")
		f.call(at, eventCall, 0)
	case opCallIndirect:
		r.below(uint32(len(f.m.types)), "type")
		r.u32()
		f.call(at, eventCall, 0)
	case opSelectTyped:
		if n := r.u32(); n != 1 && !r.Failed() {
			r.FailWith(refuse("it has a select of %d types", n))
		}
		r.valueType()
	case opLocalGet, opLocalSet, opLocalTee:
		r.below(uint32(f.locals), "local")
	case opGlobalGet, opGlobalSet:
		r.below(f.m.globals, "global")
	case opMemoryGrow:
		r.Byte()
		f.bulk(at, eventGrow, opMemoryGrow)
	case opRefNull:
		f.m.refType(r)
	case opRefFunc:
		r.below(uint32(len(f.m.funcs)), "function")
	case opBulk:
		f.prefixed(at)
	case opVector:
		f.vector()
	}
}

// call records an instruction before which all pending cost must be charged: the callee checks the fuel, or the
// instruction's own cost depends on its operands.
func (f *function) call(at int, kind eventKind, n int) {
	if f.dead {
		return
	}
	f.event(at, event{kind: kind, n: int32(n)})
	f.pending, f.unchecked = 0, 0
	f.labels[f.innermost()].hasCall = true
}

func (f *function) bulk(at int, kind eventKind, n int) {
	f.operandLocals = f.operandLocals || !f.dead
	f.call(at, kind, n)
}

func (f *function) prefixed(at int) {
	r := f.r
	sub := r.u32()
	if sub > subTableFill {
		r.FailWith(refuse("it has the instruction 0xfc %d, which is not supported", sub))
		return
	}
	if i := bulkImmediates[sub]; i != special {
		f.plain(i, opBulk, int(sub))
		return
	}
	r.u32()
	switch sub {
	case subMemoryInit, subMemoryCopy, subTableInit, subTableCopy:
		r.u32()
	}
	if sub == subTableGrow {
		f.bulk(at, eventGrow, subTableGrow)
	} else {
		f.bulk(at, eventBulk, int(sub))
	}
}

// vector reads an instruction with the vector prefix. The number after the prefix must have its shortest encoding:
// the compiler reads one byte of it, whatever its value, and for numbers above 127 reads the rest as a nop.
func (f *function) vector() {
	at := f.r.Offset()
	sub := f.r.u32()
	if !f.r.Failed() && (sub > 255 || f.r.Offset()-at != 1+int(sub>>7)) {
		f.r.FailWith(refuse("it has the instruction 0xfd %d, which is not supported", sub))
		return
	}
	f.plain(vectorImmediates[sub], opVector, int(sub))
}

func (f *function) open(at int, op byte) {
	params, results := f.blockSignature()
	l := label{op: op, values: int32(results)}
	if op == opLoop {
		l.values = int32(params)
		f.event(at, event{kind: eventLoop, label: int32(len(f.labels))})
		f.pending = 0
		f.fuelInLocal = f.fuelInLocal || !f.dead
	}
	f.begin(l)
}

// blockSignature reads the type of a block and returns the number of its parameters and results.
func (f *function) blockSignature() (params, results int) {
	switch t := f.r.signed(5); {
	case f.r.Failed() || t == typeEmpty-0x80:
	case t >= int64(len(f.m.types)):
		f.r.FailWith(refuse("it uses type %d of %d", t, len(f.m.types)))
	case t >= 0:
		return f.m.types[t].params, len(f.m.types[t].results)
	case t < -0x40 || !knownType(byte(t+0x80)):
		f.r.FailWith(refuse("it has a block of type %d, which is not supported", t))
	default:
		return 0, 1
	}
	return 0, 0
}

func (f *function) elsePart(at int) {
	l := &f.labels[f.innermost()]
	if l.op != opIf {
		f.r.FailWith(Error("it has an else without an if"))
		return
	}
	l.op = opElse
	l.join(f.pendingCost(), f.unchecked)
	f.event(at, event{kind: eventElse, label: f.innermost()})
	f.dead = l.dead
	f.pending = l.pending
	f.unchecked = l.unchecked
}

// close processes the end of the innermost label.
func (f *function) close(at int) {
	last := len(f.frames) - 1
	l := &f.labels[f.frames[last]]
	f.event(at, event{kind: eventEnd, label: f.frames[last], check: last == 0 && f.unchecked > maxUncheckedAtReturn})
	f.frames = f.frames[:last]
	if last == 0 {
		return
	}
	if l.op == opLoop {
		f.dead = f.dead || l.dead
	} else {
		l.join(f.pendingCost(), f.unchecked)
		f.dead = l.dead || l.minPending == math.MaxInt32 && l.op != opIf
		switch {
		case l.zeroPending: // joinPending stays 0
		case l.op == opIf:
			l.joinPending = l.pending // the path without an else has no place to charge a difference
		case !f.dead:
			l.joinPending = l.minPending
		}
		f.pending, f.unchecked = l.joinPending, max(l.unchecked, l.maxUnchecked)
	}
	around := &f.labels[f.innermost()]
	around.hasCall = around.hasCall || l.hasCall
}

func (f *function) branch(at int, op byte) {
	r := f.r
	targets := uint32(1)
	if op == opBrTable {
		if targets += r.u32(); targets == 0 || int64(targets) > int64(r.Len()) {
			r.Fail()
		}
	}
	first := int32(len(f.targets))
	values := int32(0)
	out := false
	for ; targets > 0 && !r.Failed(); targets-- {
		depth := r.u32()
		if !r.Failed() && int64(depth) >= int64(len(f.frames)) {
			r.FailWith(refuse("it branches out of %d blocks of %d", depth, len(f.frames)))
			return
		}
		to := f.frames[len(f.frames)-1-int(depth)]
		if op == opBr && !f.dead {
			if block, ok := f.shortcut(to); ok {
				to = block
				f.pending = f.pending + dispatchCost
				f.unchecked = f.unchecked + dispatchCost
			}
		}
		f.targets = append(f.targets, to)
		out = out || to == 0
		l := &f.labels[to]
		if !f.dead {
			values = l.values
			l.branches++
			l.table = l.table || op == opBrTable
			l.zeroPending = l.zeroPending || op == opBrTable || op == opBrIf && values > 0
			l.join(f.pending, f.unchecked)
		}
	}
	if r.Failed() {
		return
	}
	if op == opBrTable && !f.dead {
		f.findDispatcher(f.targets[first:])
	}
	e := event{label: f.targets[first], n: f.innermost(), check: out && f.unchecked > maxUncheckedAtReturn}
	switch {
	case f.dead:
		e.kind, e.label = eventUnreached, first
	case op == opBrTable || op == opBrIf && values > 0:
		e.kind, e.label = eventTargets, first
	case op == opBr:
		e.kind = eventBranch
	default:
		e.kind = eventBranchIf
	}
	f.event(at, e)
	switch e.kind {
	case eventTargets:
		f.pending = 0
	case eventBranch, eventBranchIf:
		f.targets = f.targets[:first]
	}
	f.dead = f.dead || op != opBrIf
}

// feature names the WebAssembly feature that an unsupported instruction belongs to, so that the module's author knows
// which compiler option to turn off.
func feature(op byte) string {
	switch {
	case op == 0x12 || op == 0x13:
		return " of the feature tail calls,"
	case op >= 0x06 && op <= 0x0a || op == 0x18 || op == 0x19 || op == 0x1f:
		return " of the feature exceptions,"
	case op == 0x14 || op == 0x15 || op == 0xd3 || op == 0xd4 || op == 0xfb:
		return " of the feature garbage collection,"
	case op == 0xfe:
		return " of the feature threads,"
	}
	return ""
}
