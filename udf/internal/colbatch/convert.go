package colbatch

import (
	"fmt"
	"math"
	"strconv"

	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/udf/internal/shape"
)

const numberKinds columns.KindSet = 1<<columns.Int | 1<<columns.Float | 1<<columns.BigInt

// absence returns the state of a value that a column does not accept.
func absence(k columns.Kind) byte {
	if k == columns.Missing || k == columns.Null {
		return shape.StateNull
	}
	return shape.StateMismatch
}

// unconverted returns the kind, and the range of words, that a column of a type takes unchanged.
func unconverted(t shape.ColumnType) (kind columns.Kind, lo, hi int64) {
	switch {
	case t <= shape.TypeI64:
		hi = math.MaxInt64 >> (64 - 8<<(t-shape.TypeI8))
		return columns.Int, -hi - 1, hi
	case t < shape.TypeU64:
		return columns.Int, 0, 1<<(8<<(t-shape.TypeU8)) - 1
	case t == shape.TypeU64:
		return columns.Int, 0, math.MaxInt64
	case t == shape.TypeF64:
		return columns.Float, math.MinInt64, math.MaxInt64
	case t == shape.TypeBool:
		return columns.Bool, 0, 1
	}
	return columns.Missing, 1, 0 // an empty range
}

// convert returns the word for a value that a column without a dictionary does not take unchanged, or false if the value
// does not fit the type.
func convert(t shape.ColumnType, v columns.Value) (word int64, ok bool) {
	switch {
	case t == shape.TypeObject:
		return 1, v.Kind == columns.JSON && v.Text[0] == '{'
	case t == shape.TypeBool || !numberKinds.Has(v.Kind):
		return 0, false
	case t == shape.TypeF64:
		return int64(math.Float64bits(v.Float())), true
	case t == shape.TypeF32:
		f := float64(float32(v.Float()))
		return int64(math.Float64bits(f)), !math.IsInf(f, 0)
	case v.Kind == columns.Float:
		// As in queries, 1.0 is the same number as 1. From 2^53 on, the float may have been rounded.
		_, lo, hi := unconverted(t)
		f := v.Float()
		return int64(f), math.Abs(f) < 1<<53 && f == math.Trunc(f) && int64(f) >= lo && int64(f) <= hi
	case v.Kind == columns.BigInt && t == shape.TypeU64:
		u, err := strconv.ParseUint(string(v.Text), 10, 64)
		return int64(u), err == nil
	}
	return 0, false
}

// display formats a value for a message.
func display(v columns.Value) string {
	switch v.Kind {
	case columns.Bool:
		return fmt.Sprint(v.Word != 0)
	case columns.Int:
		return fmt.Sprint(v.Word)
	case columns.Float:
		return fmt.Sprint(v.Float())
	case columns.String:
		return strconv.Quote(string(v.Text))
	}
	return string(v.Text)
}
