package demo

import (
	"fmt"
	"runtime/debug"
)

// recoverPanic converts a panic of f to an error. Otherwise a panic on a goroutine would end the demo without its
// cleanup.
func recoverPanic(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	return f()
}
