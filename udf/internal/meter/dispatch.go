package meter

// dispatcher describes the loop by which Go's compiler implements the jumps within a function:
//
//	loop; block ... block; local.get pc; br_table ...; end; code; end; code ... end
//
// Each jump is "i32.const n; local.set pc; br loop", which costs a check of the fuel and an indirect branch. The block of a
// forward jump is still open, so the rewriter branches to it directly. The local is still set and the skipped instructions
// are still charged, so neither the behaviour nor the fuel changes.
type dispatcher struct {
	loop    int32 // its label; 0 if the function has no dispatcher
	local   uint32
	targets []int32 // of the br_table, as labels
}

// dispatchCost is the cost of the local.get and the br_table.
const dispatchCost = 2

// findDispatcher records the br_table that was just read if it is all that a loop does first, apart from opening blocks.
func (f *function) findDispatcher(targets []int32) {
	if len(f.events) == 0 {
		return
	}
	e, b := f.events[len(f.events)-1], f.r.b
	if e.kind != eventLoop || b[e.at+1] != typeEmpty {
		return
	}
	at := int(e.end)
	for b[at] == opBlock && b[at+1] == typeEmpty {
		at += 2
	}
	if at == f.recent[1] && b[at] == opLocalGet {
		f.dispatch = dispatcher{loop: e.label, local: newReader(b[at+1:]).u32(), targets: targets}
	}
}

// shortcut returns the block in which a br to a label would end up, if the br is a forward jump through the dispatcher.
func (f *function) shortcut(to int32) (block int32, ok bool) {
	d, b := &f.dispatch, f.r.b
	if to == 0 || to != d.loop || b[f.recent[0]] != opI32Const || b[f.recent[1]] != opLocalSet {
		return 0, false
	}
	constant, local := newReader(b[f.recent[0]+1:]), newReader(b[f.recent[1]+1:])
	n := constant.signed(5)
	if local.u32() != d.local || n < 0 || n >= int64(len(d.targets)) {
		return 0, false
	}
	block = d.targets[n]
	depth := int(f.labels[block].depth)
	return block, block > d.loop && depth < len(f.frames) && f.frames[depth] == block
}
