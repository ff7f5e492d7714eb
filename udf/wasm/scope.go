package wasm

import (
	"context"

	"github.com/locuskv/locus/internal/protocol/callctx"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/udf"
)

// scope says whose data the memory of an instance can hold. The zero value is that of an instance without any.
//
// Invariant: an instance serves the calls of only one scope, so what a guest keeps in its memory reaches no other user
// or partition. Another scope gets a new instance. Restoring a snapshot would be faster, but would also restore the
// seeds of the guest's random numbers.
type scope struct {
	used      bool
	user      string
	partition string // packed; empty outside an app
	confined  bool   // an unconfined function can also have read other partitions
}

// scopeOf returns the scope of a call. home is nil if the call has none.
func (f *Function) scopeOf(ctx context.Context, home []byte) scope {
	if f.program.value.resets {
		return scope{}
	}
	s := scope{used: true, user: callctx.Of(ctx).User}
	if f.app != nil {
		partition, _, _ := tuple.Cut(home, 1)
		s.partition = string(partition)
		s.confined = f.app.Confined()
	}
	return s
}

// serves reports whether an idle instance may serve a call.
func (i *instance) serves(s scope) bool { return i.scope == s || !i.scope.used }

// typeScriptMark is a constant of the adapter in every TypeScript module, which restores the heap before each call.
var typeScriptMark = []byte("locus 1\nfunction compile pure raw\nfunction load pure raw\n")

// maphashMark is in the names of the functions of Go's package maphash.
var maphashMark = []byte("hash/maphash.")

// hasFixedSeed reports whether all instances start with the same random bytes. The manifest must be the same on every
// node, and the instances of a run must agree on their hashes, because their accumulators and outputs are combined.
func (f *Function) hasFixedSeed() bool {
	runs := f.Kind() == udf.KindRange || f.Kind() == udf.KindMap
	return f.allDeclared == nil || runs && f.program.value.hashes
}
