package timelimit

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

type name struct{}

// TestEnds: the context ends like one of package context, whether somebody waits for it or only asks.
func TestEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for what, c := range map[string]struct {
			end  func(c *Context, cancel context.CancelFunc)
			in   time.Duration
			want error
		}{
			"at its time":     {func(*Context, context.CancelFunc) {}, 20 * time.Millisecond, context.DeadlineExceeded},
			"with its caller": {func(_ *Context, cancel context.CancelFunc) { cancel() }, time.Hour, context.Canceled},
			"with Stop":       {func(c *Context, _ context.CancelFunc) { c.Stop() }, time.Hour, context.Canceled},
		} {
			for _, waits := range []bool{false, true} {
				caller, cancel := context.WithCancel(context.WithValue(context.Background(), name{}, "v"))
				defer cancel()
				limited := With(caller, time.Now().Add(c.in))
				if err := limited.Err(); err != nil {
					t.Fatalf("%s: %v at the beginning", what, err)
				}
				var derived context.Context
				if waits {
					goroutines := runtime.NumGoroutine()
					var end context.CancelFunc
					derived, end = context.WithCancel(limited)
					defer end()
					if n := runtime.NumGoroutine(); n > goroutines {
						t.Errorf("%s: a derived context needs a goroutine", what)
					}
				}
				c.end(limited, cancel)
				if waits {
					<-limited.Done()
					<-derived.Done()
				} else if c.want == context.DeadlineExceeded {
					time.Sleep(c.in)
				}
				if err := limited.Err(); !errors.Is(err, c.want) {
					t.Errorf("%s, waits %t: %v", what, waits, err)
				}
				<-limited.Done()
				if limited.Value(name{}) != "v" {
					t.Errorf("%s: the caller's value is lost", what)
				}
			}
		}
	})
}

func TestOf(t *testing.T) {
	caller, at := context.WithValue(context.Background(), name{}, 1), time.Now().Add(time.Hour)
	limited := With(caller, at)
	if got, when := Of(context.WithValue(limited, name{}, 2)); got != caller || when != at {
		t.Errorf("of a derived context: %v, %v", got, when)
	}
	if got, when := Of(caller); got != caller || !when.IsZero() {
		t.Errorf("without a limit: %v, %v", got, when)
	}
	if when, ok := limited.Deadline(); !ok || when != at {
		t.Errorf("deadline: %v", when)
	}
}
