// Package sequenced marks the context of a run that others wait for: a procedure in the sequencer of its home range, or a
// view on a worker. Such a run gets the limits of a call on a key, and must not wait for runs that have higher limits.
package sequenced

import "context"

type key struct{}

// With returns a marked context.
func With(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Is reports whether ctx derives from With.
func Is(ctx context.Context) bool { return ctx.Value(key{}) != nil }
