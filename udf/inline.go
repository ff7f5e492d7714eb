package udf

import "errors"

// Inline returns a procedure like f that may run in the sequencer of its home range, as a read-write function does. A
// call that accesses only that range then costs one command. Any other call runs again as an ordinary transaction, with
// the same result.
//
// All writes of the range wait for such a run, and nothing can interrupt it. So f must compute briefly, and must not
// wait for anything but its transaction. WebAssembly procedures need no declaration, because their fuel bounds them.
func Inline(f Function) Function {
	n := *f.native()
	n.inline = true
	if n.kind != KindProcedure {
		n.refuse("Inline", errors.New("only a procedure can be inline"))
	}
	return &n
}

// IsInline reports whether the function was declared with Inline.
func (n *native) IsInline() bool { return n.inline }
