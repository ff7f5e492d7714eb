package scrub

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// perTable is how long a table of fakeTables takes. The tests run on synctest's clock.
const perTable = saveBytes / bytesPerSecond * time.Second

type fakeTables struct {
	ids, verified []uint64
	before        func(id uint64) error
}

func (f *fakeTables) List() ([]uint64, error) { return f.ids, nil }

func (f *fakeTables) Verify(id uint64, pace func(int) error) error {
	if f.before != nil {
		if err := f.before(id); err != nil {
			return err
		}
	}
	if err := pace(saveBytes); err != nil {
		return err
	}
	f.verified = append(f.verified, id)
	return nil
}

// run is the life of one process. It returns the tables that were verified.
func (f *fakeTables) run(t *testing.T, file string, d time.Duration) []uint64 {
	f.verified = nil
	ctx, cancel := context.WithTimeout(t.Context(), d+time.Second)
	defer cancel()
	New(file, f, slog.New(slog.DiscardHandler)).Run(ctx)
	return f.verified
}

func TestRestartsNeitherRepeatNorPostponeAPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file, f := filepath.Join(t.TempDir(), "SCRUB"), &fakeTables{ids: []uint64{1, 2, 3, 4}}
		require.Equal(t, []uint64{1, 2}, f.run(t, file, delay+2*perTable))
		f.ids = []uint64{2, 4, 5}
		require.Equal(t, []uint64{4}, f.run(t, file, delay+perTable+rest/2), "new tables don't prolong a pass")
		require.WithinDuration(t, time.Now().Add(-rest/2), New(file, f, nil).Stats().LastPass, time.Second)
		require.Equal(t, []uint64{2, 4, 5}, f.run(t, file, rest/2+3*perTable))
	})
}

func TestATableThatCannotBeReadIsNotSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "SCRUB")
		f := &fakeTables{ids: []uint64{1, 2, 3}}
		failed := false
		f.before = func(id uint64) error {
			require.Equal(t, id-1, New(file, f, nil).at.Done, "the position that a crash would leave")
			if id == 2 && !failed {
				failed = true
				return errors.New("too many open files")
			}
			return nil
		}
		require.Equal(t, f.ids, f.run(t, file, 2*delay+3*perTable))
	})
}
