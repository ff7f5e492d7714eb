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

// sinkHoldScan is how often the placement driver's node looks for the holds that no sink needs.
const sinkHoldScan = 30 * time.Second

// releaseSinkHolds releases the holds of sinks that have ended, or that another user has taken over. These holds have no
// deadline (rule Y4), and no process may be left to release them.
func (h *Host) releaseSinkHolds(ctx context.Context) {
	// The holds are listed first, so that the catalog has the job of each.
	holds, _ := h.ListHolds() // other nodes get none
	holds = slices.DeleteFunc(holds, func(p *locuspb.Hold) bool { return p.Position || hlc.Timestamp(p.Deadline) != hlc.Max })
	if len(holds) == 0 || h.refreshCatalog(ctx) != nil {
		return
	}

	unfinished := make(map[string]*locuspb.Job)
	for _, e := range h.catalog.Select(&locuspb.ListJobsRequest{Unfinished: true}, nil) {
		unfinished[strconv.FormatUint(e.Job.Created, 16)] = e.Job // client.Sink ends the name of its holds with this
	}
	bySink := make(map[string][]*locuspb.Hold)
	for _, hold := range holds {
		created := path.Base(hold.Name)
		bySink[created] = append(bySink[created], hold)
	}

	for created, unneeded := range bySink {
		if j := unfinished[created]; j != nil {
			unneeded = h.superseded(ctx, j, unneeded)
		}
		for _, hold := range unneeded {
			_, _ = h.Holds.Release(ctx, &locuspb.ReleaseRequest{Id: hold.Id}) // the next scan tries again
		}
	}
}

// superseded returns those holds of a sink that belong to other users than its last claimant, once that one has a hold
// too. The placement driver replaces only a user's own holds (rule C16).
func (h *Host) superseded(ctx context.Context, j *locuspb.Job, holds []*locuspb.Hold) []*locuspb.Hold {
	if len(holds) < 2 {
		return nil
	}
	state, _, err := h.loadSinkState(ctx, j)
	if err != nil {
		return nil // the next scan tries again
	}

	ofClaimant := func(hold *locuspb.Hold) bool { return hold.Holder == state.Claimant }
	if !slices.ContainsFunc(holds, ofClaimant) {
		return nil
	}
	return slices.DeleteFunc(holds, ofClaimant)
}
