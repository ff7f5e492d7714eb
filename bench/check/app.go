package check

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/locuskv/locus/bench/salesapp"
	"github.com/locuskv/locus/tuple"
)

const salesApp = "check-sales"

// restingTenant is the first of two tenants that pause between their sales, so that their ranges can merge. The tenants
// below it sell all the time.
const restingTenant = 4

// AppCounts counts the acknowledged operations of the workload for an app.
type AppCounts struct {
	Sales   int64 `json:"sales"`
	Deploys int64 `json:"deploys"`
	Merges  int64 `json:"merges"`
}

// appLoad sells seats through an app, while the app's ranges split and merge and the app is deployed again. Only one
// goroutine uses each tenant and each count, so they need no lock.
type appLoad struct {
	load    *Load
	app     salesapp.App
	pause   time.Duration // between two sales of a tenant
	counts  AppCounts
	tenants [restingTenant + 2]struct {
		told        map[salesapp.Sale]bool // true for an acknowledged sale, false for one with an unknown outcome
		tried, sold int64
	}
}

// startApp deploys the app and starts its workload. REQUIRES: no fault has been injected yet.
func (l *Load) startApp(ctx context.Context, o Options) error {
	app := salesapp.App(l.scratch.name(salesApp))
	if err := app.Deploy(ctx, l.admin.DB, 0); err != nil {
		return fmt.Errorf("deploying the app: %w", err)
	}

	a := &appLoad{load: l, app: app, pause: max(100*time.Millisecond, o.Time/2000)}
	for i := range a.tenants {
		a.tenants[i].told = map[salesapp.Sale]bool{}
	}

	for tenant := range restingTenant {
		l.run(a.sell, tenant)
	}
	if slices.Contains(o.Faults, Merge) {
		l.run(a.splitAndMerge, 0)
	}
	l.run(a.deploy, 0)
	l.app = a
	return nil
}

// sell sells a new seat through one client, and checks a view through another.
func (a *appLoad) sell(ctx context.Context, tenant, _ int, rng *rand.Rand) {
	l := a.load
	t := &a.tenants[tenant]
	defer l.sleep(a.pause)

	t.tried++
	sale := salesapp.Sale{Tenant: int64(tenant), Seat: t.tried, Buyer: fmt.Sprint("buyer", rng.IntN(10))}
	free, err := a.app.Sell(ctx, l.clients[rng.IntN(len(l.clients))].db.DB, sale)
	switch o := l.outcomeOf("sale", err); {
	case o == ambiguous:
		t.told[sale] = false
	case o == acknowledged && !free:
		l.violation(nil, "the sale %+v has run twice: its seat was taken", sale)
	case o == acknowledged:
		t.told[sale] = true
		t.sold++
	}

	err = a.view(ctx, l.clients[rng.IntN(len(l.clients))].db, tenant)
	l.outcomeOf("view of the app", err)
	l.failOnViolation(err)
}

// view returns a violation if a view misses an acknowledged sale of a tenant, or counts one that was not made.
func (a *appLoad) view(ctx context.Context, db conn, tenant int) error {
	n, err := a.app.Count(ctx, db.DB, int64(tenant))
	if err != nil {
		return err
	}
	if t := &a.tenants[tenant]; n < t.sold || n > int64(len(t.told)) {
		return violates("", "a view counts %d sales of tenant %d, which has at least %d and at most %d",
			n, tenant, t.sold, len(t.told))
	}
	return nil
}

// deploy deploys the next edition, whether or not the previous deploy has finished.
func (a *appLoad) deploy(ctx context.Context, _, n int, rng *rand.Rand) {
	if a.load.outcomeOf("deploy", a.app.Deploy(ctx, a.load.admin.DB, n+1)) == acknowledged {
		a.counts.Deploys++
	}
	a.load.sleep(time.Duration(rng.IntN(60)) * a.pause)
}

// split splits the app's keyspace at a tenant. It only counts an error, because a split may fail while nodes are down.
func (a *appLoad) split(ctx context.Context, tenant int) {
	_, err := a.load.admin.Keyspace(salesApp).Split(ctx, tuple.MustPack(tenant))
	a.load.outcomeOf("split of the app", err)
}

// splitAndMerge tries to merge the ranges of the two resting tenants. If they do not have a range each, it instead
// sells a seat for each of them, splits them apart, and lets them rest for the retention window.
func (a *appLoad) splitAndMerge(ctx context.Context, _, n int, rng *rand.Rand) {
	defer a.load.sleep(time.Second)
	ranges, err := a.load.admin.Keyspace(salesApp).Ranges(ctx)
	if err != nil {
		return
	}

	last := len(ranges) - 1
	separated := last >= 1 && slices.Equal(ranges[last-1].Start, tuple.MustPack(restingTenant))
	if !separated {
		for tenant := restingTenant; tenant < len(a.tenants); tenant++ {
			a.sell(ctx, tenant, n, rng)
			a.split(ctx, tenant)
		}
		a.load.sleep(a.load.retention)
	} else if a.load.outcomeOf("merge of the app", a.load.admin.MergeRange(ctx, ranges[last-1].ID)) == acknowledged {
		a.counts.Merges++
	}
}

// judge deploys the app once more, and checks the effects of all sales, for which it waits if some are still pending.
// The receiver may be nil.
func (a *appLoad) judge(ctx context.Context) (AppCounts, error) {
	if a == nil {
		return AppCounts{}, nil
	}
	told := map[salesapp.Sale]bool{}
	for _, t := range a.tenants {
		maps.Copy(told, t.told)
		a.counts.Sales += t.sold
	}

	var wrong error
	err := Poll(ctx, eventsPatience, func() (bool, error) {
		// After a deploy has failed, the next one is refused until the lease of the failed one ends.
		if err := a.app.Deploy(ctx, a.load.admin.DB, 0); err != nil {
			return false, err
		}
		effects, err := a.app.Read(ctx, a.load.admin.DB)
		if err != nil {
			return false, err
		}
		wrong = effects.Check(told)
		return wrong == nil, nil
	})
	if wrong != nil {
		err = &Violation{Reason: wrong}
	} else if err == nil {
		_, err = a.load.scanEqualReplicas(ctx, salesApp)
	}

	// The faults are over, so any error of a view fails the run, not only a wrong count.
	for tenant := 0; tenant < len(a.tenants) && err == nil; tenant++ {
		err = a.view(ctx, a.load.admin, tenant)
	}
	return a.counts, err
}
