package client

import (
	"log/slog"
	"sync"
)

// OnWarning is a CallOption, a RunOption and a WatchOption. It is called once for each reason to doubt a result, such
// as a declared field of the wrong type, or a range function that reads the clock. It runs on the caller's goroutine.
// Without this option, each warning goes to the default logger of log/slog, once in the life of the process.
type OnWarning func(text string)

func (f OnWarning) applyCall(o *callOptions)   { o.warn = f }
func (f OnWarning) applyRun(o *runOptions)     { o.warn = f }
func (f OnWarning) applyWatch(o *watchOptions) { o.warn = f }

// loggedWarnings is the set of the warnings that were logged. It stays small: warnings contain no data, so each
// function or table adds only a few.
var loggedWarnings sync.Map

func (f OnWarning) report(subject string, warnings ...string) {
	for _, w := range warnings {
		text := subject + ": " + w
		if f != nil {
			f(text)
		} else if _, logged := loggedWarnings.LoadOrStore(text, true); !logged {
			slog.Warn("locus: " + text)
		}
	}
}
