// Package pipeline runs queries with joins, map functions and any number of groups or rows, in stages across the nodes
// (docs/guide/dataflow.md). Each stage is divided into parts, and each part leaves a sorted output on its node for the
// next stage to read.
//
//	joined sources ─▶ tables, on each node
//	                    │
//	records ─────────▶ scan ══▶ groups ══▶ top ══▶ compact ══▶ a client (Run.Each), or a keyspace (Feed)
//
// Each ══▶ is a shuffle (package shuffle). Only the scan is always there. What a stage does with a row is the matter of
// package operators.
//
// A joined source that is too large for a table divides the scan into two stages. The first sorts the records by the
// key of the join, and the second merges each piece of these keys with the same piece of the source (joins.go):
//
//	joined source ════╗
//	records ─▶ probe ═╩═▶ merge ══▶ the merge of the next such join, or groups, and so on
//
// A Run coordinates. It knows which spans of each stage are done, and where their outputs are. A Worker does the parts
// on one node. Stages that read records are streams of the gateway, whose pages are descriptions of outputs. So they
// have its guarantees among splits, moves and failures.
//
// The list of outputs is not stored: each output records its input, so a new coordinator asks the nodes. Readers of the
// final rows reserve no memory, because a slow client would otherwise block all other pipelines.
//
// Shuffles are sort-based. One mechanism serves grouping, ordering, joins and writing to keyspaces. Partitions are
// chosen from samples, so their number needs no configuration. --where is not pushed down into a joined source, because
// that would require a planner, and would change the result of a left join.
//
// Any error fails a query job instead of pausing it. Its input cannot change, and a new version of its function would
// produce rows that are inconsistent with those already written.
//
// # Guarantees
//
//   - Each record and each row counts once (rule H1, stage.go), and a job writes each row once (rule H6, rows.go).
//   - Queries do not deadlock over memory (rule H2, run.go), and their memory and disk are bounded (rule H4, package
//     shuffle).
//   - Lost outputs are made again, and all others are kept (rule H3, run.go). A job's next coordinator takes over the
//     outputs that the nodes have.
//   - A client never gets a row twice. If rows that it has begun to read are lost, it gets an error.
//
// Start reading at run.go, then worker.go.
package pipeline
