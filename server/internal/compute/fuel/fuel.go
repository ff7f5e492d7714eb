// Package fuel attributes the instructions that functions execute to the request that caused them. The meter travels
// in the request's context, so the code that runs functions knows nothing about users or limits.
package fuel

import "context"

// Meter receives the fuel that was used for a request. It may be called concurrently.
type Meter func(fuel uint64)

type meterKey struct{}

// With returns a context whose charges go to m, instead of any meter that ctx has.
func With(ctx context.Context, m Meter) context.Context { return context.WithValue(ctx, meterKey{}, m) }

// Metered reports whether a context has a meter.
func Metered(ctx context.Context) bool { return ctx.Value(meterKey{}) != nil }

// Charge passes fuel to the meter of a context, if it has one.
func Charge(ctx context.Context, fuel uint64) {
	if m, ok := ctx.Value(meterKey{}).(Meter); ok && fuel > 0 {
		m(fuel)
	}
}
