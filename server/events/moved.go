package events

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/internal/structures/appfmt"
)

// Frontiers is an optional interface of a Range, by which the ranges of a trigger learn of each other's progress.
// A trigger needs it if its table can get partitions (rule Y9).
type Frontiers interface {
	// Passed reports a trigger's progress in the range. The saved progress can be older, because a trigger rarely saves
	// it while no change matches.
	Passed(frontier.Frontier)
	// Frontier returns a recent timestamp up to which the job has handled the changes of all its keys below end, in any
	// range. A job must always pass the same end.
	Frontier(ctx context.Context, end []byte) (hlc.Timestamp, error)
}

// FrontierAge is the pause between two requests for a trigger's frontier, and so the time for which Frontiers.Frontier
// may repeat its answer.
const FrontierAge = 250 * time.Millisecond

var errReservedBehind = errors.New("the trigger first handles the table's earlier changes in the reserved partition")

// formerPlace returns the prefix of the reserved partition if a trigger follows a table that may have been there.
// Otherwise it returns nil.
func formerPlace(job *locuspb.Job, l keys.Layout) []byte {
	reserved := l.Encode([]byte(appfmt.Reserved))
	onTable := l.Group.Elements == 1 && strings.Contains(job.Work.Options.Where, "in_table(")
	if !onTable || !api.SpanFromProto(job.Work.Span).Contains(reserved) {
		return nil
	}
	return reserved
}

// awaitReserved waits until the trigger may handle a page that has changes.
//
// Rule Y9: The changes of a row stay in order when its table gets partitions.
// The move gives each row another key, often in another range (rule T61). So a range without the reserved partition
// handles a page only after the trigger's frontier in that partition has passed the page's changes. The range stops
// waiting after the first page that ends with a write, because the table is written in its partitions only after the
// move, which leaves no row behind. The range with the reserved partition need not wait, because it reads its lowest
// keys first.
//
// Without it: a row is put as "new" while the trigger lags. It is moved, and put as "paid". The range of its partition
// has no backlog, so the trigger gets "paid" first, and its copy ends as "new".
//
// Tests: TestDerived and TestY9OtherTrafficDelaysNoTrigger in internal/suites/tablemodel.
func (t *trigger) awaitReserved(ctx context.Context, page *locuspb.ChangesResponse) error {
	if t.reserved == nil || t.done.Span().Contains(t.reserved) {
		return nil
	}

	last := page.Changes[len(page.Changes)-1]
	for ctx.Err() == nil {
		reached, err := t.frontiers.Frontier(ctx, keys.PrefixSpan(t.reserved).End)
		if err != nil {
			t.Pause(FrontierAge, fmt.Errorf("%w: %w", errReservedBehind, err))
			continue
		}
		if reached >= hlc.Timestamp(last.Timestamp) {
			break
		}
		t.Pause(FrontierAge, errReservedBehind)
	}

	// Only a write proves that the move is over. Existing rows and expiries can date from the time of the move.
	expiry := last.Deleted && last.Expires != 0
	if !page.Existing && !expiry {
		t.reserved = nil
	}
	return ctx.Err()
}
