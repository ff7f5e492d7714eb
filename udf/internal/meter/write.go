package meter

// write produces the function's new body. In a function that keeps its fuel in a local it is
//
//	global.get Left; local.set fuel
//	block
//	  check the fuel
//	  the body: before each call the fuel is stored to Left, and after it loaded; return is a branch out of the block
//	end
//	local.get fuel; global.set Left
//
// In any other function it is a check of the fuel, followed by the body, which uses Left directly.
func (f *function) write(start int) {
	f.writeLocals(start)
	if f.fuelInLocal {
		f.global(opGlobalGet, left)
		f.variable(opLocalSet, localFuel)
		f.op(opBlock)
		f.blockType()
	}
	f.checkFuel()
	b := f.r.b
	at := int32(start)
	for i := range f.events {
		e := &f.events[i]
		f.out = append(f.out, b[at:e.at]...)
		at = e.end
		f.writeEvent(e)
		if len(f.m.out)+len(f.out) > f.m.limit {
			f.r.FailWith(refuse("it has more than %d times its original size after fuel metering is added", maxGrowth))
			return
		}
	}
	if f.fuelInLocal {
		f.variable(opLocalGet, localFuel)
		f.global(opGlobalSet, left)
		f.op(opEnd)
	}
}

// The added globals and locals, by their position after those of the module and of the function.
const (
	left = iota
	rest
	stop
)

const (
	localFuel    = iota // i64
	localOperand        // i32
	localAnswer         // i32
)

// writeLocals writes the declarations of locals, with the added ones at the end.
func (f *function) writeLocals(start int) {
	r := newReader(f.r.b[:start])
	n := r.u32()
	added := 0
	if f.fuelInLocal || f.operandLocals {
		added = 1
	}
	if f.operandLocals {
		added = 2
	}
	f.out = appendU32(f.out, int(n)+added)
	f.out = append(f.out, f.r.b[r.Offset():start]...)
	if added > 0 {
		f.out = append(f.out, 1, typeI64)
	}
	if f.operandLocals {
		f.out = append(f.out, 2, typeI32)
	}
}

func (f *function) writeEvent(e *event) {
	code := f.r.b[e.at:e.end]
	switch e.kind {
	case eventLoop:
		f.chargePending(e.pending, 0)
		f.writeLoop(&f.labels[e.label], code)
	case eventElse:
		f.chargePending(e.pending, f.labels[e.label].joinPending)
		f.op(opElse)
	case eventEnd:
		f.writeEnd(e)
	case eventBranch:
		f.branchTo(e, e.label, 0)
	case eventBranchIf: // becomes an if around a br, so that the pending cost is charged only if the branch is taken
		f.op(opIf)
		f.op(typeEmpty)
		f.branchTo(e, e.label, 1)
		f.op(opEnd)
	case eventTargets:
		f.chargeAndCheck(e, 0)
		f.writeTargets(e, code)
	case eventUnreached:
		f.writeTargets(e, code)
	case eventReturn:
		if f.fuelInLocal {
			f.branchTo(e, 0, 0)
		} else {
			f.chargeAndCheck(e, 0)
			f.op(opReturn)
		}
	case eventCall:
		f.spill(e.pending)
		f.out = append(f.out, code...)
		f.reload()
	case eventBulk:
		f.variable(opLocalTee, localOperand)
		f.charge(func() { f.pushPrice(int(e.n)) })
		f.chargePending(e.pending, 0)
		f.checkFuel()
		f.out = append(f.out, code...)
	case eventGrow:
		f.chargePending(e.pending, 0)
		f.writeGrow(int(e.n), code)
		f.checkFuel()
	}
}

// writeLoop writes the start of a loop. A doubled loop becomes
//
//	loop
//	  check the fuel
//	  loop
//	    the body
//	  end
//	end
//
// A branch back goes to the inner loop while there is fuel, and to the outer one otherwise. That is decided at the
// start of the inner loop or, if there is only one branch back, before that branch.
func (f *function) writeLoop(l *label, code []byte) {
	f.out = append(f.out, code...)
	if l.checksFuel() {
		f.checkFuel()
	}
	if !l.isDoubled() {
		return
	}
	f.out = append(f.out, code...)
	if !l.checksAtBranch() {
		f.branchIfOutOfFuel(1)
	}
}

// branchIfOutOfFuel branches to the label at the given depth if the fuel is negative.
func (f *function) branchIfOutOfFuel(depth int) {
	f.pushFuel()
	f.constant(0)
	f.out = append(f.out, opI64LtS, opIf, typeEmpty)
	f.writeBranch(depth + 1)
	f.op(opEnd)
}

func (f *function) writeEnd(e *event) {
	l := &f.labels[e.label]
	switch {
	case l.op == opLoop:
		if l.isDoubled() {
			f.op(opEnd)
		}
	case l.op == opIf && l.pending != l.joinPending && !l.dead:
		f.chargePending(e.pending, l.joinPending)
		f.op(opElse)
		f.chargePending(l.pending, l.joinPending)
	default:
		f.chargeAndCheck(e, l.joinPending)
	}
	f.op(opEnd)
}

// chargeAndCheck charges the pending cost except for remaining. If the event is a return that needs a check of the
// fuel, it also writes that.
func (f *function) chargeAndCheck(e *event, remaining int32) {
	f.chargePending(e.pending, remaining)
	if e.check && e.pending != unreached {
		f.checkFuel()
	}
}

// branchTo charges the pending cost that the label's join does not take over, and branches to the label. more is the
// number of labels that the caller has added around the branch.
func (f *function) branchTo(e *event, label int32, more int) {
	l := &f.labels[label]
	f.chargeAndCheck(e, l.joinPending)
	depth := f.depth(e.n, label) + more
	if l.checksAtBranch() {
		f.branchIfOutOfFuel(depth + 1)
	}
	f.writeBranch(depth)
}

// depth returns the depth of label to as seen from label from. Doubled loops in between count twice.
func (f *function) depth(from, to int32) int {
	a, b := &f.labels[from], &f.labels[to]
	return int(a.depth - b.depth + a.doubledLoops - b.doubledLoops)
}

func (f *function) writeBranch(depth int) { f.out = appendU32(append(f.out, opBr), depth) }

// writeTargets writes a branch or a br_table with the depths in the new code.
func (f *function) writeTargets(e *event, code []byte) {
	if f.labels[e.n].doubledLoops == 0 {
		f.out = append(f.out, code...)
		return
	}
	f.op(code[0])
	targets := 1
	if code[0] == opBrTable {
		targets += int(newReader(code[1:]).u32())
		f.out = appendU32(f.out, targets-1)
	}
	for _, to := range f.targets[e.label:][:targets] {
		f.out = appendU32(f.out, f.depth(e.n, to))
	}
}

// pushPrice pushes the cost of a bulk instruction, which depends on its length operand.
func (f *function) pushPrice(sub int) {
	f.variable(opLocalGet, localOperand)
	f.op(opI64ExtendU)
	switch sub {
	case subMemoryInit, subMemoryCopy, subMemoryFill:
		f.constant(3) // divides by BytesPerFuel, which is 1<<3
		f.op(opI64ShrU)
	}
}

// writeGrow writes memory.grow or table.grow. The cost is charged afterwards, because only a successful growth costs
// its full price.
func (f *function) writeGrow(which int, code []byte) {
	f.variable(opLocalTee, localOperand)
	f.out = append(f.out, code...)
	f.variable(opLocalTee, localAnswer)
	f.charge(func() {
		f.variable(opLocalGet, localOperand)
		f.op(opI64ExtendU)
		if which == opMemoryGrow {
			f.constant(PageFuel)
			f.op(opI64Mul)
		}
		f.constant(FailedGrowFuel)
		f.variable(opLocalGet, localAnswer)
		f.op(opI32Const)
		f.out = signedBytes(f.out, -1)
		f.op(opI32Ne)
		f.op(opSelect)
	})
}

// charge subtracts from the fuel the value that the code of cost pushes.
func (f *function) charge(cost func()) {
	f.pushFuel()
	cost()
	f.op(opI64Sub)
	if f.fuelInLocal {
		f.variable(opLocalSet, localFuel)
	} else {
		f.global(opGlobalSet, left)
	}
}

// chargePending subtracts the pending cost from the fuel, except for remaining, which stays pending.
func (f *function) chargePending(pending, remaining int32) {
	if pending != unreached && pending != remaining {
		f.charge(func() { f.constant(int64(pending - remaining)) })
	}
}

// pushFuel pushes the fuel.
func (f *function) pushFuel() {
	if f.fuelInLocal {
		f.variable(opLocalGet, localFuel)
	} else {
		f.global(opGlobalGet, left)
	}
}

// checkFuel calls refill if the fuel is negative. The call is in the else part, because after an if wazero keeps
// values in the registers that they had at the end of the then part.
func (f *function) checkFuel() {
	f.pushFuel()
	f.constant(0)
	f.out = append(f.out, opI64GeS, opIf, typeEmpty, opElse)
	f.spill(0)
	f.op(opCall)
	f.out = appendU32(f.out, len(f.m.funcs))
	f.reload()
	f.op(opEnd)
}

// spill stores the fuel, less the pending cost, to Left before a call that reads or changes it. reload loads it
// afterwards.
func (f *function) spill(pending int32) {
	if !f.fuelInLocal {
		f.chargePending(pending, 0)
		return
	}
	f.variable(opLocalGet, localFuel)
	if pending != 0 {
		f.constant(int64(pending))
		f.op(opI64Sub)
	}
	f.global(opGlobalSet, left)
}

func (f *function) reload() {
	if f.fuelInLocal {
		f.global(opGlobalGet, left)
		f.variable(opLocalSet, localFuel)
	}
}

func (f *function) op(op byte) { f.out = append(f.out, op) }

func (f *function) constant(v int64) {
	if 0 <= v && v < 0x40 {
		f.out = append(f.out, opI64Const, byte(v))
	} else {
		f.out = signedBytes(append(f.out, opI64Const), v)
	}
}

func (f *function) variable(op byte, which int) { f.numbered(op, f.locals+which) }

func (f *function) global(op byte, which int) { f.numbered(op, int(f.m.globals)+which) }

// numbered writes an instruction with an index. Most indices fit one byte, which is the fast path.
func (f *function) numbered(op byte, index int) {
	if index < 0x80 {
		f.out = append(f.out, op, byte(index))
	} else {
		f.out = appendU32(append(f.out, op), index)
	}
}

// blockType writes the type of a block that has the function's results.
func (f *function) blockType() {
	switch len(f.results) {
	case 0:
		f.op(typeEmpty)
	case 1:
		f.op(f.results[0])
	default:
		f.out = signedBytes(f.out, int64(f.m.results[string(f.results)]))
	}
}

// refill returns the body of the function that is called when the current slice is used up. It begins the next slice,
// or traps:
//
//	loop
//	  memory.grow 0                  yields to Go's scheduler
//	  if Stop: trap
//	  if Rest == 0: trap
//	  grant = min(Rest, Slice); Rest -= grant; Left += grant
//	  if Left < 0: continue
func (m *rewriter) refill() []byte {
	f := &function{m: m}
	const grant = 0 // the local
	f.out = append(f.out, 1, 1, typeI64, opLoop, typeEmpty)
	if m.memory {
		f.out = append(f.out, opI32Const, 0, opMemoryGrow, 0, opDrop)
	}
	f.global(opGlobalGet, stop)
	f.out = append(f.out, opIf, typeEmpty, opUnreachable, opEnd)
	f.global(opGlobalGet, rest)
	f.out = append(f.out, opI64Eqz, opIf, typeEmpty, opUnreachable, opEnd)
	f.global(opGlobalGet, rest)
	f.constant(Slice)
	f.global(opGlobalGet, rest)
	f.constant(Slice)
	f.out = append(f.out, opI64LtU, opSelect, opLocalSet, grant)
	f.global(opGlobalGet, rest)
	f.out = append(f.out, opLocalGet, grant, opI64Sub)
	f.global(opGlobalSet, rest)
	f.global(opGlobalGet, left)
	f.out = append(f.out, opLocalGet, grant, opI64Add)
	f.global(opGlobalSet, left)
	f.global(opGlobalGet, left)
	f.constant(0)
	f.out = append(f.out, opI64LtS, opBrIf, 0, opEnd, opEnd)
	return f.out
}
