// Package message reads the fields of requests, keyspace records and errors that clients, servers and ranges must
// interpret alike: two layers that disagree about the key of a write would send it back and forth for ever.
//
// It does no I/O and keeps nothing. What it returns may be part of what it was given.
package message
