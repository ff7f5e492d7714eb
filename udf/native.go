package udf

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/protocol/callctx"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/internal/coder"
	"github.com/locuskv/locus/udf/internal/colbatch"
	"github.com/locuskv/locus/udf/internal/gotrace"
	"github.com/locuskv/locus/udf/internal/shape"
)

// Codes of an *api.FunctionError that the function did not choose itself.
const (
	// CodeUnnamed is the code of an error that was not made by Error.
	CodeUnnamed = 0
	// CodeCrashed is the code of a function that panicked or trapped.
	CodeCrashed = -1
	// CodeBadArgument is the code with which a guest refuses an argument that it can't decode. Callers never see it:
	// they get an *api.InvalidArgumentError.
	CodeBadArgument = shape.CodeBadArgument
)

// native is a function compiled into the node.
type native struct {
	name  string
	kind  Kind
	codec Codec
	can   Capabilities
	// deterministic: see Deterministic.
	deterministic bool
	// upkeep: see WithUpkeep. It is nil if no call is upkeep.
	upkeep func(arg []byte) bool
	// inline: see Inline.
	inline bool
	// problem is the first fault of the declaration. NewRegistry reports it.
	problem error
	// Exactly one of these is set: begin for range functions, mapping for map functions, call for all other kinds.
	call    func(ctx context.Context, tx *storeTx, arg []byte) ([]byte, error)
	begin   beginFold
	mapping BeginMap
	// procedure replaces call in a procedure or a view.
	procedure func(ctx context.Context, tx txn.Tx, arg []byte) ([]byte, error)
	// blockMapping replaces mapping in a function that MapOfBlocks declared.
	blockMapping func(arg []byte) (BlockMapper, error)
	// schema is nil unless the function has a row type. Its Fold or MapBatch then takes column batches.
	schema *colbatch.Schema
}

func declare(name string, kind Kind, options []Option) *native {
	o := shape.Collect(slices.DeleteFunc(slices.Clone(options), func(o Option) bool { return o == nil }))
	n := &native{name: name, kind: kind, codec: o.Codec, can: o.Capabilities, deterministic: o.Deterministic}
	if reason := shape.CheckName(name); reason != "" {
		n.problem = fmt.Errorf("udf: the function name %q %s", name, reason)
	} else if reason := o.Check(name, kind); reason != "" {
		n.problem = fmt.Errorf("udf: function %q: %s", name, reason)
	} else if o.Deterministic && kind != KindRange && kind != KindMap {
		n.problem = fmt.Errorf("udf: function %q is %s; only a range or map function can be declared deterministic", name, kind)
	}
	return n
}

// native makes *native a Function.
func (n *native) native() *native { return n }

func (n *native) Name() string { return n.name }
func (n *native) Kind() Kind   { return n.kind }
func (n *native) Codec() Codec { return n.codec }

// Capabilities returns the capabilities that the function was declared with.
func (n *native) Capabilities() Capabilities { return n.can }

// Deterministic reports whether the function was declared with the option of this name.
func (n *native) Deterministic() bool { return n.deterministic }

// refuse records a fault of the declaration, unless one was recorded before.
func (n *native) refuse(what string, err error) {
	if err != nil && n.problem == nil {
		n.problem = fmt.Errorf("udf: function %q: %s: %w", n.name, what, err)
	}
}

// refuseNil records that the declaration has no function.
func (n *native) refuseNil(isNil bool) {
	if isNil {
		n.refuse("function", errors.New("it is nil"))
	}
}

// call wraps a typed function into one that takes and returns bytes.
func call[T, In, Out any](n *native, f func(context.Context, T, In) (Out, error)) func(context.Context, T, []byte) ([]byte, error) {
	in, out := argumentOf[In](n), resultOf[Out](n, "result")
	return func(ctx context.Context, tx T, arg []byte) ([]byte, error) {
		v, err := decodeArgument(n, in, arg)
		if err != nil {
			return nil, err
		}
		r, err := f(ctx, tx, v)
		if err != nil {
			return nil, err
		}
		return out.Encode(r)
	}
}

func decodeArgument[In any](n *native, in coder.Coder[In], arg []byte) (In, error) {
	v, err := in.Decode(arg)
	if err != nil {
		return v, &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q takes a %s argument of type %s: %v", n.name, n.codec, coder.TypeName[In](), err)}
	}
	return v, nil
}

// CallPure runs a pure function.
func (n *native) CallPure(ctx context.Context, codec Codec, arg []byte) (Outcome, error) {
	return n.run(ctx, KindPure, nil, codec, arg)
}

// CallRead runs a pure or read-only function.
func (n *native) CallRead(ctx context.Context, store StoreView, info Info, codec Codec, arg []byte) (Outcome, error) {
	g := NewGuard(n.name, &n.can, store, nil, 0, 0)
	return n.run(ctx, KindReadOnly, &storeTx{store: &g, info: info, function: n.name, call: callctx.Of(ctx)}, codec, arg)
}

// CallWrite runs a pure, read-only or read-write function.
func (n *native) CallWrite(ctx context.Context, tx StoreTx, info Info, codec Codec, arg []byte) (Outcome, error) {
	g := NewGuard(n.name, &n.can, tx, tx, 0, 0)
	t := &storeTx{store: &g, tx: &g, info: info, function: n.name, call: callctx.Of(ctx)}
	return n.run(ctx, KindReadWrite, t, codec, arg)
}

func (n *native) run(ctx context.Context, as Kind, tx *storeTx, codec Codec, arg []byte) (Outcome, error) {
	if err := CheckCall(n, as, codec); err != nil {
		return Outcome{}, err
	}
	began := time.Now()
	result, err := n.protect(ctx, func() ([]byte, error) { return n.call(ctx, tx, arg) })
	if tx != nil {
		if failed := tx.end(); failed != nil {
			return Outcome{}, failed
		}
	}
	if err != nil {
		return Outcome{}, err
	}
	if err := CheckResult(n.name, "result", &n.can, len(result)); err != nil {
		return Outcome{}, err
	}
	return Outcome{Result: result, Fuel: nanosSince(began)}, nil
}

func nanosSince(t time.Time) uint64 { return uint64(max(0, time.Since(t))) }

// CheckCall returns an error if a function can't be run as the given kind, or was declared with another codec. Every
// Runnable checks this first. A pure function can also be run as a read-only or read-write one, and a read-only
// function as a read-write one.
func CheckCall(r Runnable, as Kind, codec Codec) error {
	kind := r.Kind()
	if as == KindView && as != kind {
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q has the kind %s, and only a view can be subscribed to", r.Name(), kind)}
	}
	if kind == KindProcedure && as != kind {
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q is a procedure: it is called with a home key", r.Name())}
	}
	if kind == KindView && as != kind {
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q is a view: it is called directly, with a home key or with no key", r.Name())}
	}
	if kind >= KindRange || as >= KindRange || kind > as {
		if kind != as {
			return &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q is %s and can't be run as %s%s", r.Name(), kind, as, instead(kind, as))}
		}
	}
	if codec != r.Codec() {
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q takes codec %s, not %s", r.Name(), r.Codec(), codec)}
	}
	return nil
}

// instead explains how to run a function of the given kind, for the error of a caller who ran it as another kind.
func instead(kind, as Kind) string {
	switch kind {
	case KindRange:
		return ": it is run over a span of keys"
	case KindMap:
		return ": its outputs are streamed, over a span of keys"
	case KindPure:
		return ": it is called, with a key or without"
	}
	if as == KindPure {
		return ": it is called on a key, and none was given"
	}
	return ": it is called on a key"
}

// protect runs one step of the function and turns a panic into an error of the call. The function's own code can
// panic, and so can the methods of the error that it returned, for example if that is a nil pointer. The log of the
// call gets the stack frames of the function.
func (n *native) protect(ctx context.Context, f func() ([]byte, error)) (b []byte, err error) {
	defer func() {
		if p := recover(); p != nil {
			b, err = nil, &api.FunctionError{Function: n.name, Code: CodeCrashed, Message: fmt.Sprintf("panic: %v", p)}
			for _, frame := range gotrace.Frames(string(debug.Stack())) {
				shape.LogOf(ctx).Write(frame)
			}
		}
	}()
	if b, err = f(); err != nil {
		return nil, n.failure(ctx, err)
	}
	return b, nil
}

// failure converts an error of the function into the error that the caller gets. The end of the context and errors of
// this package stay what they are. Any other error becomes an *api.FunctionError with the text of the error as it was
// wrapped. The returned error runs none of the function's code when it is used later.
func (n *native) failure(ctx context.Context, err error) error {
	if own, ok := errors.AsType[*shape.Error](err); ok {
		return &api.FunctionError{Function: n.name, Code: int64(own.Code), Message: err.Error(), Data: own.Data}
	}
	if typed := typedError(err); typed != nil {
		return typed
	}
	if ended := ctx.Err(); ended != nil && errors.Is(err, ended) {
		return ended
	}
	return &api.FunctionError{Function: n.name, Code: CodeUnnamed, Message: err.Error()}
}

// typedError looks in err's chain for an error of a type that this package itself returns from calls, and returns a
// copy of it, or nil. It copies because the function may have returned a nil pointer of such a type: that panics
// here, where protect recovers.
func typedError(err error) error {
	var function *api.FunctionError
	var argument *api.InvalidArgumentError
	var limit *api.LimitError
	var internal *api.InternalError
	switch {
	case errors.As(err, &function):
		return new(*function)
	case errors.As(err, &argument):
		return new(*argument)
	case errors.As(err, &limit):
		return new(*limit)
	case errors.As(err, &internal):
		return new(*internal)
	}
	return nil
}
