// Package shuffle brings rows with equal or neighbouring keys together, across nodes and in bounded memory. A row is a key and
// a value, both bytes. Rows are ordered by key, and then by value.
//
//	part on node 1: Sorter ─▶ output A ─┐                      ┌─ piece [ , m): Merge of A, B and C
//	part on node 2: Sorter ─▶ output B ─┼─ samples ─▶ Cut ─────┤
//	part on node 1: Sorter ─▶ output C ─┘                      └─ piece [m,  ): Merge of A, B and C
//
// A Store has the outputs of one node. An output consists of blocks of 64 KiB. They are in memory while the store has room for
// them, and otherwise in a file, with their CRC-32C in memory. Nothing is synced, and nothing outlives the process.
//
// # Guarantees
//
//   - An output can be read only once it is complete, and never changes. Each attempt has an id of its own (rule H1).
//   - Memory and disk are bounded (rule H4). A part waits for its memory. Past the limit of the disk it fails.
//   - Damage is never read as rows: the output counts as lost.
//
// The package does not know what rows mean, and never makes a lost output again: package pipeline does both.
//
// Start reading at store.go, then sorter.go and merge.go.
package shuffle
