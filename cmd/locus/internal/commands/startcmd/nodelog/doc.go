// Package nodelog makes the log of a node, as lines of text or of JSON. Libraries that print on standard error by
// themselves write to it, too, so that every line has the same form.
//
// Only the trace of a crash is never JSON: Go's runtime writes it when the process can't run any more code.
package nodelog
