package jobhost

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/compute/rangerun"
)

// checkKnownWork refuses work that this node does not understand completely. A field that it would ignore may exclude
// records from the job (rule R3).
func checkKnownWork(w *locuspb.JobWork) error {
	o := w.GetOptions()
	if slices.ContainsFunc([]proto.Message{w, o, o.GetTrigger(), o.GetSchedule(), o.GetWindow(), o.GetSink()}, func(m proto.Message) bool {
		return len(m.ProtoReflect().GetUnknown()) > 0
	}) {
		return &api.InvalidArgumentError{Reason: "the job has an option that a node does not know: upgrade all nodes first"}
	}
	if (w.Options != nil) != (w.Function == api.FunctionJob) {
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("a job must have options if and only if it names the function %q", api.FunctionJob)}
	}
	return nil
}

// checkJobOptions checks the options of a new job in a keyspace.
func checkJobOptions(w *locuspb.JobWork, l keys.Layout) error {
	o := w.Options
	switch {
	case o == nil:
		return nil
	case o.Function == "" && (o.ByGroup || o.MaxErrors > 0):
		return &api.InvalidArgumentError{Reason: "only a job that calls a function can run by group, or skip errors"}
	case o.ByGroup && o.Where != "":
		return &api.InvalidArgumentError{Reason: "a job that runs by group can't have a condition, which selects single records"}
	}
	if o.ByGroup {
		for _, bound := range [][]byte{w.Span.Start, w.Span.End} {
			if group := l.GroupOf(bound); len(group) < len(bound) {
				return &api.InvalidArgumentError{Reason: fmt.Sprintf(
					"a job that runs by group needs whole groups, and its span divides the group %s", api.Quote(group[l.HeaderLen():]))}
			}
		}
	}
	_, err := workOf(&locuspb.Job{Work: w}, l)
	return err
}

// workOf returns what the steps of a job do with each key. The result is for one range at a time.
func workOf(j *locuspb.Job, l keys.Layout) (raftstore.Work, error) {
	w, created := j.Work, hlc.Timestamp(j.Created)
	work := raftstore.Work{Delete: w.Delete}
	if f := api.JobFunction(w); f != "" {
		work.Call = &locuspb.CallRequest{Function: f, Version: j.Version, Argument: w.Argument, Codec: locuspb.Codec(w.Codec)}
		work.Call.Origin = originOf(j)
		work.Call.Caller = j.Owner
	} else {
		work.Until = created
	}
	if w.ExpireMs > 0 {
		work.Expires = created.AddMillis(w.ExpireMs)
	}
	if w.Options.GetByGroup() {
		work.Group = l.GroupSpanOf
	}
	var err error
	work.Filter, err = rangerun.CompileFilter(w.Options.GetWhere(), l)
	return work, err
}

// skipShares: together, the nodes reserve 1/skipShares of a job's remaining error budget between counts.
const skipShares = 10

// skipBudget is a node's share of the failing keys that a job may skip. Only the ranges know how many were skipped (rule
// J3). So a node that meets a failing key counts them in the whole span, and takes a small share of what is left.
//
// So a job never pauses before its budget is used up. It may overshoot by the shares that other nodes hold at the last
// count: at most a tenth, plus one key for each of these nodes.
type skipBudget struct {
	most uint64
	// count returns the number of keys that the job has skipped in the whole span, and the number of nodes.
	count func(context.Context) (skipped uint64, nodes int, err error)

	mu   machine.Mutex // held during a step that may skip keys
	left uint64
}

// spend runs a step that may skip keys. It is called with 0 if the job has no errors left.
func (b *skipBudget) spend(ctx context.Context, step func(most uint64) (raftstore.StepResult, error)) (raftstore.StepResult, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.left == 0 {
		skipped, nodes, err := b.count(ctx)
		if err != nil {
			return raftstore.StepResult{}, &api.UnavailableError{Reason: "the keys that were skipped can't be counted: " + err.Error()}
		}
		if skipped < b.most {
			b.left = max(1, (b.most-skipped)/uint64(skipShares*max(1, nodes)))
		}
	}
	out, err := step(b.left)
	b.left -= out.Skips
	if err != nil {
		b.left = 0 // the step may have spent it
	}
	return out, err
}
