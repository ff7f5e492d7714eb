// Command clock_go is a guest whose function reads the clock, or makes the garbage collector run.
package main

import (
	"context"
	"runtime"
	"time"

	"github.com/locuskv/locus/udf/guest"
)

var garbage []byte

func init() {
	guest.Pure("clock", func(_ context.Context, read bool) (int64, error) {
		if read {
			return time.Now().Unix(), nil
		}
		for range 500 {
			garbage = make([]byte, 64<<10)
		}
		runtime.GC()
		return 0, nil
	})
}

func main() {}
