package app

import (
	"errors"
	"math"
	"reflect"
	"slices"
	"strconv"

	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// Counter is an integer, or one for each key. It starts at 0. The elements of a key have the types of package tuple.
type Counter struct{ prefix []byte }

// NewCounter declares a counter.
func NewCounter(name string) Counter {
	declared["counters"] = append(declared["counters"], name)
	return Counter{tuple.MustPack(nil, 3, name)}
}

// Add adds to the counter at the commit, without a conflict.
func (c Counter) Add(tx txn.Tx, n int64, key ...any) error {
	if slices.ContainsFunc(key, isNaN) {
		return errNaN
	}
	return tx.Add("", slices.Concat(c.prefix, tuple.MustPack(key...)), n)
}

// Get returns the value of the counter.
func (c Counter) Get(tx txn.Reader, key ...any) (int64, error) {
	if slices.ContainsFunc(key, isNaN) {
		return 0, errNaN
	}
	value, found, err := tx.Get("", slices.Concat(c.prefix, tuple.MustPack(key...)))
	if !found {
		return 0, err
	}
	return strconv.ParseInt(string(value), 10, 64)
}

// errNaN refuses a key under which all invalid IDs would share one counter.
var errNaN = errors.New("the key of a counter cannot contain NaN")

func isNaN(element any) bool {
	v := reflect.ValueOf(element)
	return v.CanFloat() && math.IsNaN(v.Float())
}
