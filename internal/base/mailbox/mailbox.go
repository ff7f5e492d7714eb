// Package mailbox uses a channel of capacity 1 to pass the newest of some values to a receiver that may be slow.
package mailbox

// Put replaces the value in a channel, and never waits. REQUIRES: nobody else sends at the same time.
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
