// Package sequenced marks the context of a procedure that runs in the sequencer of its home range. All writes of the
// range wait for such a run, so it gets the limits of a call on a key, and must not wait for other procedures.
package sequenced

import "context"

type key struct{}

// With returns a marked context.
func With(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Is reports whether ctx derives from With.
func Is(ctx context.Context) bool { return ctx.Value(key{}) != nil }
