// Package mailbox has channel operations that never block. With them, a channel of capacity 1 passes a signal, or the
// newest of a series of values, to a receiver that may be slow.
package mailbox

// Put replaces the value in a channel, and never waits. REQUIRES: no other goroutine sends at the same time.
func Put[T any](c chan T, value T) {
	Clear(c)
	c <- value
}

// Clear drops the value in a channel, if it has one.
func Clear[T any](c chan T) {
	select {
	case <-c:
	default:
	}
}

// Signal wakes the receiver of a channel, and never waits. Signals that the receiver has not taken yet count as one.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Closed reports whether a channel is closed. REQUIRES: nobody sends on it.
func Closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
