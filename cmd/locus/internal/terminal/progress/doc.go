// Package progress shows the progress of a long step.
//
// On a terminal each step is one bar (or a spinner, if the amount is not known) that is removed when the step ends, so
// that only the results stay on the screen. Elsewhere a long step writes a plain line every two seconds, which suits a
// log or a pipe.
//
// A Reporter runs one step at a time. Step's methods may be called from many goroutines.
package progress
