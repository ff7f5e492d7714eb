package coder

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"github.com/locuskv/locus/internal/text/exactjson"
)

// AccumulatorCoder encodes the accumulators of a range function. It never loses data in silence: what JSON would
// change is an error.
type AccumulatorCoder[T any] struct {
	Coder[T]
	json, compact bool
}

// Accumulator returns the coder for accumulators: Raw if it supports T, and JSON otherwise. The error names a part of T
// that would be lost.
func Accumulator[T any]() (AccumulatorCoder[T], error) {
	if k, ok := Raw[T](); ok {
		return AccumulatorCoder[T]{Coder: k}, checkKeptBinary(reflect.TypeFor[T]())
	}
	err := CheckResult[T]()
	if err == nil {
		err = checkKept(reflect.TypeFor[T]())
	}
	return AccumulatorCoder[T]{Coder: JSON[T](), json: true}, err
}

// GuestAccumulator is Accumulator for guests, whose accumulators are read by the same module only. It uses Compact instead
// of JSON where that supports T.
func GuestAccumulator[T any]() (AccumulatorCoder[T], error) {
	k, err := Accumulator[T]()
	if c, ok := Compact[T](); ok && k.json {
		return AccumulatorCoder[T]{Coder: c, compact: true}, nil
	}
	return k, err
}

// neutral stands for the accumulator that Init returns, where JSON can't carry that one: math.Inf(-1), for example, is
// the neutral element of a maximum. It is not valid JSON, so a node of a release without it reports an error.
var neutral = []byte("neutral")

// IsNeutral reports whether Encode has sent the neutral accumulator, which a merge can leave out.
func (a AccumulatorCoder[T]) IsNeutral(encoded []byte) bool {
	return a.json && bytes.Equal(encoded, neutral) || a.compact && len(encoded) == 0
}

// Encode encodes an accumulator. used says whether it has records; begin returns a new neutral accumulator.
func (a AccumulatorCoder[T]) Encode(v T, used bool, begin func() (T, error)) ([]byte, error) {
	if a.compact && !used {
		return nil, nil // merging large accumulators into a neutral one would copy them
	}
	b, err := a.Coder.Encode(v)
	if !a.json {
		return b, err
	}
	if isNumber(err) {
		// Records that the function has skipped leave the accumulator as it was.
		if first, failed := begin(); !used || failed == nil && reflect.DeepEqual(first, v) {
			return neutral, nil
		}
		return nil, fmt.Errorf("the accumulator can't be sent: %w; use a *float64 that is nil until there is a value, or math.MaxFloat64", err)
	}
	var broken *exactjson.TextError
	if errors.As(err, &broken) {
		return nil, fmt.Errorf("the accumulator can't be sent: %w", err)
	}
	return b, err
}

// isNumber reports whether encoding/json has refused an infinity or NaN.
func isNumber(err error) bool {
	var bad *json.UnsupportedValueError
	return errors.As(err, &bad) && bad.Value.CanFloat()
}
