package udf

import (
	"context"
	"fmt"

	"github.com/locuskv/locus/udf/internal/shape"
)

// Logf writes a line, formatted by fmt.Sprintf, to the log of the call, or of the part of a range or map run, that
// ctx was passed to. "locus fn logs" shows the log with the call's ID, key and version. If the call fails, its caller
// gets the last lines with the error.
//
//	func transfer(ctx context.Context, tx udf.Tx, in order) (int, error) {
//		udf.Logf(ctx, "balance %d, wanted %d", balance, in.Amount)
//
// A log holds 32 lines of up to 1 KiB. If more are written, it keeps the first 8 and the last 24. A message with line
// breaks counts as several lines. If ctx belongs to no call, as in a unit test of the function, nothing is written.
//
// guest.Logf does the same, and also works in functions that are built into guests.
func Logf(ctx context.Context, format string, args ...any) {
	if l := shape.LogOf(ctx); l != nil {
		l.Write(fmt.Sprintf(format, args...))
	}
}
