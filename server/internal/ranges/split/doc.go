// Package split finds the ranges that are too large or too busy, and proposes their split keys. The placement driver
// decides whether they are split.
package split
