package redis

import (
	"math"
	"strconv"
)

// Errors that several commands have.
const (
	errSyntax   = Error("ERR syntax error")
	errNumber   = Error("ERR value is not an integer or out of range")
	errOverflow = Error("ERR increment or decrement would overflow")
)

func get(tx Tx, args [][]byte, a *Answer) error {
	value, found, err := tx.Get(args[1])
	if err == nil {
		a.value(value, found)
	}
	return err
}

func mget(tx Tx, args [][]byte, a *Answer) error {
	values := make([][]byte, len(args)-1)
	found := make([]bool, len(args)-1)
	for i, key := range args[1:] {
		var err error
		if values[i], found[i], err = tx.Get(key); err != nil {
			return err
		}
	}
	a.Array(len(values))
	for i := range values {
		a.value(values[i], found[i])
	}
	return nil
}

func exists(tx Tx, args [][]byte, a *Answer) error {
	n, err := count(tx, args[1:])
	if err == nil {
		a.Int(n)
	}
	return err
}

func count(tx Tx, keys [][]byte) (n int64, err error) {
	for _, key := range keys {
		_, found, err := tx.Get(key)
		if err != nil {
			return 0, err
		}
		if found {
			n++
		}
	}
	return n, nil
}

func strlen(tx Tx, args [][]byte, a *Answer) error {
	value, _, err := tx.Get(args[1])
	if err == nil {
		a.Int(int64(len(value)))
	}
	return err
}

func typeOf(tx Tx, args [][]byte, a *Answer) error {
	_, found, err := tx.Get(args[1])
	switch {
	case err != nil:
		return err
	case found:
		a.Status("string")
	default:
		a.Status("none")
	}
	return nil
}

func getRange(args [][]byte) (Operation, error) {
	from, ok := ParseInt(args[2])
	to, also := ParseInt(args[3])
	if !ok || !also {
		return nil, errNumber
	}
	return func(tx Tx, a *Answer) error {
		value, _, err := tx.Get(args[1])
		if err == nil {
			a.Bulk(part(value, from, to))
		}
		return err
	}, nil
}

// part returns the bytes from one position up to and including another. Negative ones count from the end.
func part(value []byte, from, to int64) []byte {
	n := int64(len(value))
	if from < 0 && to < 0 && from > to {
		return nil
	}
	position := func(i int64) int64 {
		if i < 0 {
			i = max(i+n, 0)
		}
		return i
	}
	from, to = position(from), min(position(to), n-1)
	if from > to {
		return nil
	}
	return value[from : to+1]
}

func del(tx Tx, args [][]byte, a *Answer) error {
	n := int64(0)
	for _, key := range args[1:] {
		_, found, err := tx.Get(key)
		if err == nil && found {
			n++
			err = tx.Delete(key)
		}
		if err != nil {
			return err
		}
	}
	a.Int(n)
	return nil
}

func getDel(tx Tx, args [][]byte, a *Answer) error {
	value, found, err := tx.Get(args[1])
	if err == nil && found {
		err = tx.Delete(args[1])
	}
	if err == nil {
		a.value(value, found)
	}
	return err
}

func appendValue(tx Tx, args [][]byte, a *Answer) error {
	value, _, err := tx.Get(args[1])
	if err != nil {
		return err
	}
	value = append(value[:len(value):len(value)], args[2]...)
	return replace(tx, args[1], value, a)
}

// replace writes a value, keeps the expiry, and answers with the length.
func replace(tx Tx, key, value []byte, a *Answer) error {
	if err := checkLength(len(value)); err != nil {
		return err
	}
	if err := tx.Put(key, value, KeepTTL); err != nil {
		return err
	}
	a.Int(int64(len(value)))
	return nil
}

func setRange(args [][]byte) (Operation, error) {
	offset, ok := ParseInt(args[2])
	switch {
	case !ok:
		return nil, errNumber
	case offset < 0:
		return nil, Error("ERR offset is out of range")
	}
	return func(tx Tx, a *Answer) error {
		old, _, err := tx.Get(args[1])
		if err != nil {
			return err
		}
		if len(args[3]) == 0 {
			a.Int(int64(len(old)))
			return nil
		}
		if err := checkLength(int(min(offset, math.MaxInt-int64(len(args[3])))) + len(args[3])); err != nil {
			return err
		}
		value := make([]byte, max(len(old), int(offset)+len(args[3])))
		copy(value, old)
		copy(value[offset:], args[3])
		return replace(tx, args[1], value, a)
	}, nil
}

func step(by int64) func([][]byte) (Operation, error) {
	return func(args [][]byte) (Operation, error) { return add(args[1], by), nil }
}

func stepBy(down bool) func([][]byte) (Operation, error) {
	return func(args [][]byte) (Operation, error) {
		by, ok := ParseInt(args[2])
		switch {
		case !ok:
			return nil, errNumber
		case down && by == math.MinInt64:
			return nil, Error("ERR decrement would overflow")
		case down:
			by = -by
		}
		return add(args[1], by), nil
	}
}

// add adds a number to the integer of a key, which keeps its expiry.
func add(key []byte, by int64) Operation {
	return func(tx Tx, a *Answer) error {
		value, found, err := tx.Get(key)
		if err != nil {
			return err
		}
		n, ok := int64(0), true
		if found {
			n, ok = ParseInt(value)
		}
		switch sum := n + by; {
		case !ok:
			return errNumber
		case by > 0 && sum < n || by < 0 && sum > n:
			return errOverflow
		default:
			if err := tx.Put(key, strconv.AppendInt(nil, sum, 10), KeepTTL); err != nil {
				return err
			}
			a.Int(sum)
			return nil
		}
	}
}

// ParseInt reads an integer as Redis does: without spaces, a plus sign or leading zeros.
func ParseInt(b []byte) (int64, bool) {
	if len(b) == 0 || len(b) > 20 {
		return 0, false
	}
	n, err := strconv.ParseInt(string(b), 10, 64)
	if err != nil {
		return 0, false
	}
	var again [20]byte
	return n, string(strconv.AppendInt(again[:0], n, 10)) == string(b)
}
