// Package keyrecord has the records that belong to keys: tasks, messages, receipts, locks, the progress of jobs, and
// the outcomes of idempotency keys (docs/internals/format.md, "Key records").
//
// A key record lies in the range that holds its key, so a split or a snapshot takes it along with the data. It never
// shows in reads of users. Its engine key is a prefix, the kind, the global key in an encoding that keeps the order, and
// an id:
//
//	k | t | e u / 1 7 0 0 0 fa | <ticket>
//
// So a leaseholder finds its tasks without walking past locks, and the records of one key lie together.
//
// Some records have pieces: spans, each with data of its own. Cut divides such a record at the key at which its range
// is split.
//
// The package only encodes, decodes and cuts. It never decides when a record is written, and knows neither the engine
// nor Raft. Start with Record and Spans.
package keyrecord
