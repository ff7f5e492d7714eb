package client

import (
	"fmt"
	"log/slog"
	"sync"
)

// OnWarning is a CallOption and a RunOption. It is called once for each reason to doubt the result of a function, such as
// a declared field of the wrong type, or a range function that reads the clock. It runs on the caller's goroutine.
// Without this option, each warning goes to the default logger of log/slog, once in the life of the process.
type OnWarning func(text string)

func (f OnWarning) applyCall(o *callOptions) { o.warn = f }
func (f OnWarning) applyRun(o *runOptions)   { o.warn = f }

// loggedWarnings is a set. Warnings contain no data, so each function adds only a few.
var loggedWarnings sync.Map

func (f OnWarning) report(function string, warnings []string) {
	for _, w := range warnings {
		text := fmt.Sprintf("function %s: %s", function, w)
		if f != nil {
			f(text)
		} else if _, logged := loggedWarnings.LoadOrStore(text, true); !logged {
			slog.Warn("locus: " + text)
		}
	}
}
