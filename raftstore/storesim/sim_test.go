package storesim

import (
	"cmp"
	"context"
	"flag"
	"log/slog"
	"os"
	"reflect"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/locuskv/locus/internal/testutil/testflag"
)

var (
	firstSeed = flag.Uint64("sim.seed", 1, "first seed")
	seeds     = flag.Int("sim.seeds", 0, "number of seeds; 0: one, or in a soak run as many as fit in ten minutes")
	parallel  = flag.Int("sim.parallel", 2, "number of seeds that run at once")
	verbose   = flag.Bool("sim.v", false, "print the store's log")
)

func options() Options {
	o := Options{}
	if *verbose {
		o.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	return o
}

func TestMain(m *testing.M) {
	debug.SetGCPercent(600) // a run allocates quickly on a small heap
	m.Run()
}

// TestSimulation runs seeds, and checks that they average 2,000 operations and five simulated minutes.
// To run a failed one again: -sim.seed N -sim.seeds 1.
func TestSimulation(t *testing.T) {
	t.Parallel()
	ctx, count := t.Context(), cmp.Or(*seeds, testflag.Size(1, 0))
	if count == 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 10*time.Minute)
		defer cancel()
	}
	begin := time.Now()
	c := Campaign{Options: options(), First: *firstSeed, Seeds: count, Parallel: *parallel}
	s, err := c.Run(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if s.Seeds == 0 || s.Stats.Operations/uint64(s.Seeds) < 2000 || s.Simulated/time.Duration(s.Seeds) < 5*time.Minute {
		t.Fatalf("the seeds are too short: %s", s)
	}
	t.Logf("%s, in %s", s, time.Since(begin).Round(time.Millisecond))
}

// TestSameSeedSameRun checks that a seed always gives the same run; otherwise a failed seed could not be reproduced.
// The two runs are concurrent, to show that they do not disturb each other.
func TestSameSeedSameRun(t *testing.T) {
	t.Parallel()
	o := Options{Seed: 3, Operations: 500, Chaos: time.Minute}
	other := make(chan Result)
	go func() {
		res, _ := Run(o)
		other <- res
	}()
	a, err := Run(o)
	b := <-other
	if err != nil {
		t.Fatal(err)
	}
	if a.Hash != b.Hash || a.Steps != b.Steps {
		t.Fatalf("two runs of one seed differ: %x after %d steps, %x after %d", a.Hash, a.Steps, b.Hash, b.Steps)
	}
}

func TestCampaign(t *testing.T) {
	t.Parallel()
	var told []int
	c := Campaign{Options: Options{Operations: 100, Chaos: 10 * time.Second}, First: 5, Seeds: 3, Parallel: 2,
		Played: func(s Summary) { told = append(told, s.Seeds) }}
	s, err := c.Run(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	if s.First != 5 || s.Seeds != 3 || s.Stats.Operations != 300 || !slices.Equal(told, []int{1, 2, 3}) {
		t.Fatalf("%s, told %v", s, told)
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if s, err = c.Run(ctx); err != nil || s.Seeds != 0 {
		t.Fatalf("after its end: %s, %v", s, err)
	}
}

// TestMissing checks that Stats.Missing names what must happen and has not.
func TestMissing(t *testing.T) {
	var s Stats
	all := s.Missing()
	for _, must := range []string{"elections", "splits", "snapshots", "replica changes", "lost bytes", "undone", "lease reads", "unknown"} {
		if !slices.Contains(all, must) {
			t.Errorf("%q may be missing", must)
		}
	}
	v := reflect.ValueOf(&s).Elem()
	for i := range v.NumField() {
		v.Field(i).SetUint(1)
	}
	if s.Missing() != nil {
		t.Errorf("missing %v of %s", s.Missing(), s)
	}
	s.Add(s)
	if s.Splits != 2 || s.Replaced != 2 {
		t.Errorf("sums: %s", s)
	}
}
