package message

import (
	"fmt"
	"strconv"

	"github.com/locuskv/locus/api"
)

// Sum returns the value of a record after an Add of n. A missing record counts as 0. If the value is not a decimal
// integer or the sum overflows, the error is an *api.InvalidArgumentError that names key.
func Sum(key, value []byte, found bool, n int64) ([]byte, error) {
	var old int64
	if found {
		var err error
		if old, err = strconv.ParseInt(string(value), 10, 64); err != nil {
			return nil, &api.InvalidArgumentError{
				Reason: fmt.Sprintf("cannot add to key %s: its value is not a 64-bit decimal integer", api.Quote(key)),
			}
		}
	}
	if sum := old + n; (sum > old) == (n > 0) {
		return strconv.AppendInt(nil, sum, 10), nil
	}
	return nil, &api.InvalidArgumentError{
		Reason: fmt.Sprintf("cannot add to key %s: the sum of %d and %d overflows 64 bits", api.Quote(key), old, n),
	}
}

// Addend returns at most 20 bytes for which Sum has the same result as for value.
func Addend(value []byte) []byte {
	n, err := strconv.ParseInt(string(value), 10, 64)
	if err != nil {
		return nil
	}
	return strconv.AppendInt(nil, n, 10)
}
