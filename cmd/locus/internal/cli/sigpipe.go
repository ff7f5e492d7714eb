package cli

import (
	"os"
	"os/signal"
	"sync"
	"syscall"
)

// sigpipe is the process's subscription to SIGPIPE. Its channel is never read. A command must not make its own, because
// tests run commands in synctest bubbles, and a signal for a bubble's channel is a fatal error.
var sigpipe = struct {
	sync.Mutex
	users   int
	signals chan os.Signal
}{signals: make(chan os.Signal, 1)}

// CatchSIGPIPE makes a write to a closed standard output return an error instead of ending the process, until stop is
// called. The signals themselves are ignored: they also arrive for connections to a node that was killed.
func CatchSIGPIPE() (stop func()) {
	sigpipe.Lock()
	defer sigpipe.Unlock()
	sigpipe.users++
	signal.Notify(sigpipe.signals, syscall.SIGPIPE)
	return func() {
		sigpipe.Lock()
		defer sigpipe.Unlock()
		sigpipe.users--
		if sigpipe.users == 0 {
			signal.Stop(sigpipe.signals)
		}
	}
}
