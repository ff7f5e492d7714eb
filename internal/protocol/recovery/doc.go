// Package recovery decides how ranges that have lost their majority are brought back.
//
// A range is lost when the stores with a majority of its voters are gone for good. "locus recover" continues it from
// one remaining replica, the survivor. It gives up rules I6 and I7, and the atomicity of transactions, for the entries
// that the survivor lacks. docs/operations/runbook.md has the procedure.
//
// Any node coordinates (server/internal/member/recoverer), and keeps no state. For each request it surveys all remaining
// stores, checks that no more is lost than the operator's plan says, and takes the steps that [Analyze] derives from
// the survey, until there are none. A recovery can therefore be repeated after any crash. It needs no cluster version,
// but all remaining nodes must run a release that has it. This package does no I/O.
//
// # The steps of a recovery
//
// 1. Every remaining store excludes the lost ones (rule N1, raftstore/lost_survey.go). 2. Each lost range gets a
// survivor and a span (rules N2 and N5, recovery.go). 3. The survivors commit their logs (rule N3,
// raftstore/lost_revive.go), before any range is revived (rule N6, steps.go). 4. Each survivor becomes the only voter
// (rule N4, steps.go), with a new history (rule N7, raftstore/lost_revive.go). The system range is first, and skips IDs
// (rule N8, placement/recovery.go). 5. The placement driver decommissions the lost stores (rule N9,
// placement/recovery.go).
//
// TestMajorityLoss simulates recoveries with crashes; its flag -majority.seeds sets their number.
package recovery
