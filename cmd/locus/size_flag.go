package main

import (
	"errors"
	"math"

	"github.com/dustin/go-humanize"
)

// sizeFlag is a number of bytes that may be written with a unit, such as 4GiB or 500MB.
type sizeFlag int64

func (s *sizeFlag) Set(text string) error {
	n, err := humanize.ParseBytes(text)
	if err != nil || n > math.MaxInt64 {
		return errors.New("expected a size such as 4GiB or 1500MB")
	}
	*s = sizeFlag(n)
	return nil
}

func (s *sizeFlag) String() string {
	if *s == 0 {
		return "0"
	}
	return humanize.Bytes(uint64(*s))
}

func (s *sizeFlag) Type() string { return "size" }
