package feedload

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// fake is a store in memory whose feeds are late, and deliver each change so many times.
type fake struct {
	late   time.Duration
	copies int

	mu  sync.Mutex
	log []change
}

type change struct {
	key, value []byte
	at         time.Time
}

func (f *fake) Put(_ context.Context, key, value []byte) (uint64, error) {
	time.Sleep(time.Millisecond)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.log = append(f.log, change{slices.Clone(key), slices.Clone(value), time.Now()})
	return uint64(len(f.log)), nil
}

func (f *fake) changes() []change {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.log
}

func (f *fake) Watch(ctx context.Context, s Selection) (Feed, error) {
	next := int(s.After)
	if next == 0 {
		next = len(f.changes())
	}
	return func(deliver func([]byte)) error {
		if f.copies == 0 { // polling through minutes of virtual time would take seconds
			<-ctx.Done()
		}
		for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
			for _, c := range f.changes()[next:] {
				time.Sleep(f.late - time.Since(c.at))
				for i := 0; i < f.copies && bytes.HasPrefix(c.key, s.Key); i++ {
					deliver(c.value)
				}
				next++
			}
		}
		return ctx.Err()
	}, nil
}

var small = Options{Duration: time.Second, Clients: 4, Watchers: 10, Rate: 100}

// TestFigures runs in virtual time, where a put takes 1 ms and a delivery 100 ms.
func TestFigures(t *testing.T) {
	for workload, rate := range map[string]float64{Puts: 4000, Others: 4000, Watched: 4000 / 1.1, Delay: 100, FanOut: 10 / 0.101, CatchUp: 40_000} {
		synctest.Test(t, func(t *testing.T) {
			r, err := Run(t.Context(), &fake{late: 100 * time.Millisecond, copies: 1}, workload, small)
			require.NoError(t, err, workload)
			require.InEpsilon(t, rate, r.Rate, 0.03, workload)
			if workload == Delay {
				require.Equal(t, 100*time.Millisecond, r.FromAck.P50)
				require.Equal(t, 101*time.Millisecond, r.FromCall.P99)
			}
		})
	}
}

// TestLostChangesGiveNoFigure: a store that delivers nothing must not look fast.
func TestLostChangesGiveNoFigure(t *testing.T) {
	for _, workload := range []string{Watched, Delay, FanOut, CatchUp} {
		synctest.Test(t, func(t *testing.T) {
			_, err := Run(t.Context(), &fake{}, workload, small)
			require.ErrorIs(t, err, context.DeadlineExceeded, workload)
		})
	}
}

func TestDriveEndsWithAnError(t *testing.T) {
	broken := errors.New("broken")
	_, err := Drive(t.Context(), 4, time.Hour, func(context.Context, int64) error { return broken })
	require.ErrorIs(t, err, broken)
}
