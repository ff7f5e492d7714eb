// Package text groups the packages that parse and print values as users write them, such as durations, sizes and JSON
// numbers. They may import base, ids, hlc, keys and topology.
package text
