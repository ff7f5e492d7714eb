package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/retry"
)

// RecoveryPlan says what can be saved when some stores are gone for good. It can be kept as JSON.
type RecoveryPlan struct {
	ClusterID    string      `json:"cluster"`
	LostStores   []StoreID   `json:"lost_stores"`
	Ranges       []LostRange `json:"ranges"`        // in key order
	IntactRanges uint64      `json:"intact_ranges"` // that have their majority, and lose nothing
}

// LostRange is a range without a majority. If Range is 0, no replica of the keys is left, and they begin empty.
type LostRange struct {
	Range    RangeID `json:"range"`
	Keys     string  `json:"keys"`  // for people
	Start    []byte  `json:"start"` // in the cluster's internal encoding, like End
	End      []byte  `json:"end"`
	Survivor StoreID `json:"survivor"`
	// LastTerm and LastIndex are the end of the survivor's log.
	LastTerm  uint64 `json:"last_term"`
	LastIndex uint64 `json:"last_index"`
	// Newest is the time of the last entry that the survivor has applied. Later writes may be lost.
	Newest     time.Time `json:"newest,omitzero"`
	Voters     uint32    `json:"voters"`
	LostVoters uint32    `json:"lost_voters"`
	Damaged    bool      `json:"damaged,omitempty"` // a check has found that the survivor differs from the majority
	Locked     bool      `json:"locked,omitempty"`  // it has locks of unfinished transactions
}

// PlanRecovery asks all other nodes what is left without some stores. It needs no quorum and changes nothing. It fails if
// one of these stores answers, or another one does not.
func (db *DB) PlanRecovery(ctx context.Context, lost ...StoreID) (RecoveryPlan, error) {
	resp, err := callRecovery(ctx, db, service.PlanRecovery, &locuspb.PlanRecoveryRequest{LostStores: storeNumbers(lost)})
	if err != nil {
		return RecoveryPlan{}, err
	}
	m := resp.GetPlan()
	p := RecoveryPlan{ClusterID: m.GetClusterId(), LostStores: idsOf[StoreID](m.GetLostStores()), Ranges: []LostRange{}, IntactRanges: m.GetIntactRanges()}
	for _, r := range m.GetRanges() {
		l := LostRange{
			Range: RangeID(r.RangeId), Keys: r.Keys, Start: r.Span.GetStart(), End: r.Span.GetEnd(), Survivor: StoreID(r.Survivor),
			LastTerm: r.LastTerm, LastIndex: r.LastIndex, Voters: r.Voters, LostVoters: r.LostVoters, Damaged: r.Damaged, Locked: r.Locked,
		}
		if r.Timestamp != 0 {
			l.Newest = Timestamp(r.Timestamp).Time().UTC()
		}
		p.Ranges = append(p.Ranges, l)
	}
	return p, nil
}

// recoveryPause is the time between two requests while a recovery waits.
const recoveryPause = 200 * time.Millisecond

// ApplyRecovery excludes a plan's lost stores for ever, and continues each lost range from its survivor. Acknowledged writes
// that only the lost stores had are gone then. It returns when every range serves, and fails rather than lose more than the
// plan says. It also ends the leases of the distributed locks in these ranges. After any failure it can be called again.
//
// progress, if not nil, is called with the number of ranges that are left, and with what they wait for, if anything.
func (db *DB) ApplyRecovery(ctx context.Context, plan RecoveryPlan, progress func(remaining uint64, waits string)) error {
	m := &locuspb.RecoveryPlan{ClusterId: plan.ClusterID, LostStores: storeNumbers(plan.LostStores)}
	for _, r := range plan.Ranges {
		m.Ranges = append(m.Ranges, &locuspb.LostRange{
			RangeId: uint64(r.Range), Span: &locuspb.Span{Start: r.Start, End: r.End}, LastTerm: r.LastTerm, LastIndex: r.LastIndex,
		})
	}
	began := Timestamp(db.driver.Clock())
	for remaining := uint64(len(plan.Ranges)); ; {
		resp, err := callRecovery(ctx, db, service.ApplyRecovery, &locuspb.ApplyRecoveryRequest{Plan: m})
		if err != nil {
			return err
		}
		if resp.Done {
			if err := db.retireTokens(ctx, plan, began); err != nil {
				return fmt.Errorf("every range serves, but old fencing tokens of locks may be valid; apply the plan again: %w", err)
			}
			return nil
		}
		if resp.Remaining > 0 || resp.Waits == "" {
			remaining = resp.Remaining
		}
		if progress != nil {
			progress(remaining, resp.Waits)
		}
		if retry.Sleep(ctx, recoveryPause) != nil {
			return public(endError(ctx, errors.New("the recovery is not finished; apply the plan again")), nil)
		}
	}
}

// callRecovery is callNew without the limit on one attempt, because the node waits for stores that may never answer.
func callRecovery[Q, R any](ctx context.Context, db *DB, method func(service, context.Context, Q, ...grpc.CallOption) (R, error), req Q) (R, error) {
	ctx, cancel := db.limitedTo(ctx, time.Minute)
	defer cancel()
	resp, err := callNew(ctx, db, "recovery", func(_ context.Context, c service) (R, error) { return method(c, ctx, req) })
	if err != nil {
		err = public(err, nil)
	}
	return resp, err
}

func storeNumbers(stores []StoreID) []uint64 {
	return convert(stores, func(id StoreID) uint64 { return uint64(id) })
}
