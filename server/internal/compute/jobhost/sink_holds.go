package jobhost

import (
	"context"
	"path"
	"slices"
	"strconv"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
)

// sinkHoldScan is how often the placement driver's node looks for the holds of sinks that have ended.
const sinkHoldScan = 30 * time.Second

// releaseEndedSinks releases the holds of sinks whose jobs have ended. These holds have no deadline (rule Y4), and no
// process may be left to release them.
func (h *Host) releaseEndedSinks(ctx context.Context) {
	// The holds are listed first, so that the catalog has the job of each.
	holds, _ := h.ListHolds() // other nodes get none
	holds = slices.DeleteFunc(holds, func(p *locuspb.Hold) bool { return p.Position || hlc.Timestamp(p.Deadline) != hlc.Max })
	if len(holds) == 0 || h.refreshCatalog(ctx) != nil {
		return
	}
	needed := make(map[string]bool)
	for _, e := range h.catalog.Select(&locuspb.ListJobsRequest{Unfinished: true}, nil) {
		needed[strconv.FormatUint(e.Job.Created, 16)] = true // client.Sink ends the name of its holds with this
	}
	for _, hold := range holds {
		if !needed[path.Base(hold.Name)] {
			_, _ = h.Holds.Release(ctx, &locuspb.ReleaseRequest{Id: hold.Id}) // the next scan tries again
		}
	}
}
