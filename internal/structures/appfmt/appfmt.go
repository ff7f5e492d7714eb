// Package appfmt defines the names of an app's members, and the layout of its keyspace.
//
// An app is a protected keyspace of partitioned tables, as package tables describes it. The partition null is reserved.
// It is one group, so no split can separate what it holds, and it is the home of functions without a partition:
//
//	(null, 0)                            the mark of an app
//	(null, 0, "seats")                   the definition of a table
//	(null, "seats", primary key...)      a record of a colocated table, which is one without partitions
//	(null, 1, "seats", index ID, ...)    an index entry of such a table
//	(null, 2) + "mail/..."               a queue, as package queuefmt describes it
//	(null, 3, "visits", key...)          a counter
//	(null, 4, ...)                       the records of deploys
//	(partition, 9) + task ID             the mark of a later call that is being canceled, in any partition
//
// Tables, functions, triggers and schedules have names such as "tickets:seats". An app's code leaves out the name of
// the app, as in ":seats", and calls the app's keyspace "". One module can therefore serve several apps.
package appfmt

import (
	"strings"

	"github.com/locuskv/locus/tuple"
)

// The prefixes of the reserved partition and of its areas. They are packed tuples.
const (
	Reserved    = "\x01"
	Definitions = Reserved + "\x18"
	Queues      = Reserved + "\x19\x02"
	Counters    = Reserved + "\x19\x03"
	Deploys     = Reserved + "\x19\x04"
)

// Mark is a key that every deploy writes. It distinguishes an app's keyspace from other keyspaces with partitioned
// tables. It lies among the definitions, because a user with a grant on one partition may read nothing else outside it.
const Mark = Definitions

// A transaction that moves records into their partitions also deletes MoveKey, which is not a valid tuple and never has
// a value. The transaction's changes then have MoveCause as their cause, in place of the name of a trigger, so that
// triggers do not take the move for deletions and inserts (rule T61).
const (
	MoveKey   = Definitions + "\xff"
	MoveCause = "(move)"
)

// Unprotected reports whether a key belongs to a queue or a counter. No index depends on those, so the keyspace's
// protection does not apply to them.
func Unprotected(key []byte) bool {
	area := string(key[:min(len(key), len(Queues))])
	return area == Queues || area == Counters
}

// CancelMark returns the key that keeps a task from committing until a message has deleted both (rule Q12). home is the
// task's key, and may be global.
func CancelMark(home, task []byte) []byte { return []byte(string(home) + "\x19\x09" + string(task)) }

// MoveMark returns the key which says that a migration has moved a row from one table to another.
func MoveMark(from, to string) []byte { return append([]byte(Deploys), tuple.MustPack(4, from, to)...) }

// NoCancels is a key of a run's context. It says that the cluster may have a node that ignores the IDs of later calls, so
// that a cancellation would not find their tasks.
type NoCancels struct{}

// Name returns the full name of an app's member.
func Name(app, member string) string { return app + ":" + member }

// Split is the inverse of Name. If the name has no colon, it is returned as member.
func Split(name string) (app, member string, ok bool) {
	if app, member, ok = strings.Cut(name, ":"); !ok {
		return "", name, false
	}
	return app, member, true
}

// Resolve expands a name that an app's code uses: ":seats" becomes "APP:seats", and the keyspace "" becomes "APP". It
// leaves other names as they are.
func Resolve(app, name string) string {
	if name == "" || name[0] == ':' {
		return app + name
	}
	return name
}
