package raftstore

import "github.com/locuskv/locus/raftstore/internal/jobeval"

// The arguments and results of the steps of jobs. Package raftstore/internal/jobeval documents each field.

// Step is the argument of [Store.Step]: one step of a job in one range. Job and Span identify the job and its keys,
// Deadline ends its grant, Seen is the Progress that the last step returned, and the embedded Work says what to do with
// each key. MaxKeys and MaxSkipped bound the step. Ahead, if set, learns the new progress before it is applied. See
// [jobeval.Step].
type Step = jobeval.Step

// Work is what a job does with each key, or with each Group: it makes a Call, does a Delete, or sets Expires. Filter
// and Until spare records. A job with Rows writes those instead of visiting records. See [jobeval.Work].
type Work = jobeval.Work

// Rows is the List of the records that a job writes in a Span, in key order. Each is written exactly once. See
// [jobeval.Rows].
type Rows = jobeval.Rows

// Row is the global Key and the Value of a record that a job writes. See [jobeval.Row].
type Row = jobeval.Row

// StepResult is the outcome of a Step: the new Progress, the numbers of Keys visited and of Skips, and the error Err of
// the call on the key Failed, if the step has ended there. See [jobeval.StepResult].
type StepResult = jobeval.StepResult

// Progress says how far a job has come in a Span: up to the key Next, or for a trigger or a window job up to a
// Frontier. It has the Revision of its record and the counts Visited, Changed, Skipped and Late. Only [Store.Progress]
// sets SkippedKeys, Undelivered and Ran. See [jobeval.Progress].
type Progress = jobeval.Progress

// Follow is the argument of [Store.Follow]: one step of a trigger or a window job in one range. Job, Span and Deadline
// are as in Step. If the progress still has the Revision, the step advances it to Done, and sends Parts or makes Calls.
// Restart and Existing say how the job begins. See [jobeval.Follow].
type Follow = jobeval.Follow

// FollowCounts has the numbers of changes that were Visited, Changed, Failed and Late. Its method Fail counts a change
// that has failed, and keeps the errors of the first ones. See [jobeval.FollowCounts].
type FollowCounts = jobeval.FollowCounts

// Followed is the outcome of a Follow: the new Progress, the number of changes that are Taken, and the error Err of the
// call for the next one. If it is Stale, the step has handled nothing, and the caller continues from Progress. See
// [jobeval.Followed].
type Followed = jobeval.Followed

// Calls describes the Call of a trigger's function for each change of a Page after the first Taken. With Bury, a change
// whose call fails becomes a dead task; otherwise the step ends before it. See [jobeval.Calls].
type Calls = jobeval.Calls

// Tick is the argument of [Store.Fire]: one step of a schedule, which creates the Task on the Key if the due time that
// Next returns has passed. See [jobeval.Tick].
type Tick = jobeval.Tick

// Windows computes the results of window jobs for a store. Merge adds a part to the state of a window, Result returns
// the value to put, and Watermark reports up to when all puts of a job have reached their windows. See
// [jobeval.Windows].
type Windows = jobeval.Windows

// Part is the partial aggregate that a step sends From a key of its range To the key of a window's result. See
// [jobeval.Part].
type Part = jobeval.Part

const (
	// TriggerAttempts is how often a trigger's function is called for a change before that becomes a dead task.
	TriggerAttempts = jobeval.TriggerAttempts
	// MaxWindowBytes bounds the accumulator of a part or a window.
	MaxWindowBytes = jobeval.MaxWindowBytes
	// MaxPartsBytes bounds the sum of Part.Size over the parts of one step.
	MaxPartsBytes = jobeval.MaxPartsBytes
)

var (
	// ErrGrantEnded refuses a step after the deadline of its grant.
	ErrGrantEnded = jobeval.ErrGrantEnded
	// ErrConflict ends a step of an optimistic trigger before a change: others have written what its call had read.
	ErrConflict = jobeval.ErrConflict
)
