package api

import "github.com/locuskv/locus/api/locuspb"

// FunctionJob stands in the place of the function in the work of a job that has options. No node has a function of this
// name. So a node that does not know the options refuses the job, and never runs it without them (rule R3).
const FunctionJob = "locus.job"

// MaxSkippedKeys is the number of skipped keys that a job lists.
const MaxSkippedKeys = 100

// SetJobOptions adds options to the work of a job. The function of o is taken from w.
func SetJobOptions(w *locuspb.JobWork, o *locuspb.JobOptions) {
	o.Function, w.Function, w.Options = w.Function, FunctionJob, o
}

// JobFunction returns the name of the function that a job calls; "" if it deletes or expires records.
func JobFunction(w *locuspb.JobWork) string {
	if o := w.GetOptions(); o != nil {
		return o.Function
	}
	return w.GetFunction()
}
