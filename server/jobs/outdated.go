package jobs

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
)

// Outdated returns the jobs whose records are to be deleted: those that ended before a time, and the oldest of all others
// beyond a number.
//
// Deprecated: nodes do not call it. They choose these jobs by their owners.
func Outdated(records map[string][]byte, before time.Time, most int) (out []string) {
	type ended struct {
		id string
		at int64
	}
	var all []ended
	for id, raw := range records {
		job := new(locuspb.Job)
		if proto.Unmarshal(raw, job) == nil && Ended(job.State) && job.Forgotten {
			all = append(all, ended{id, job.EndedMs})
		}
	}
	slices.SortFunc(all, func(a, b ended) int { return cmp.Compare(b.at, a.at) })
	for i, e := range all {
		if i >= most || e.at < before.UnixMilli() {
			out = append(out, e.id)
		}
	}
	return out
}
