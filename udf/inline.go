package udf

import "errors"

// Inline returns a procedure like f that may run in the sequencer of its home range, as a read-write function does. A
// call that accesses only that range then costs one command. Any other call runs again as an ordinary transaction, with
// the same result.
//
// Like calls of a read-write function, calls on a busy key share log entries. Their writes of the key are then one change
// for watches and triggers, and their timestamp is not a version token.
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

// SharesVersions reports whether the writes of several calls may become one version, which Inline allows.
func (n *native) SharesVersions() bool { return n.inline }
