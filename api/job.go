package api

import (
	"strconv"

	"github.com/locuskv/locus/api/locuspb"
)

// FunctionJob stands in the place of the function in the work of a job that has options. No node has a function of this
// name. So a node that does not know the options refuses the job, and never runs it without them (rule R3).
const FunctionJob = "locus.job"

// MaxSkippedKeys is the number of skipped keys that a job lists.
const MaxSkippedKeys = 100

// SetJobOptions adds options to the work of a job. The function of o is taken from w.
func SetJobOptions(w *locuspb.JobWork, o *locuspb.JobOptions) {
	o.Function = w.Function
	w.Function = FunctionJob
	w.Options = o
}

// JobFunction returns the name of the function that a job calls; "" if it calls none.
func JobFunction(w *locuspb.JobWork) string {
	if o := w.GetOptions(); o != nil {
		return o.Function
	}
	return w.GetFunction()
}

// JobPipeline returns the pipeline whose rows a job writes; nil if it is another kind of job.
func JobPipeline(w *locuspb.JobWork) *locuspb.Pipeline { return w.GetOptions().GetPipeline() }

// Standing reports whether a job goes on until it is canceled: a trigger, a schedule, a window job or a sink.
func Standing(w *locuspb.JobWork) bool {
	o := w.GetOptions()
	return o.GetTrigger() != nil || o.GetSchedule() != nil || o.GetWindow() != nil || o.GetSink() != nil
}

// ReadsChanges reports whether the ranges of a job's span hand their changes to it: it is a trigger or a window job.
func ReadsChanges(w *locuspb.JobWork) bool {
	return w.GetOptions().GetTrigger() != nil || w.GetOptions().GetWindow() != nil
}

// JobName identifies a job for ever: an id may be used again.
func JobName(j *locuspb.Job) string { return j.Id + "@" + strconv.FormatUint(j.Created, 10) }
