package engine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/dgraph-io/badger/v4/table"

	"github.com/locuskv/locus/raftstore/engine/internal/scrub"
	"github.com/locuskv/locus/raftstore/engine/internal/tablefile"
)

// scrubFile holds the position of the scrub.
const scrubFile = "SCRUB"

// ScrubStats is the progress of the scrub, which verifies all tables in the background.
type ScrubStats struct {
	Bytes, Tables, Passes uint64    // since the engine was opened
	LastPass              time.Time // when the last pass ended, also before a restart; zero if none has
}

// ScrubStats returns the progress of the scrub.
func (b *Badger) ScrubStats() ScrubStats { return ScrubStats(b.scrubber.Stats()) }

// startScrub sets scrubber and stopScrub.
func (b *Badger) startScrub(o BadgerOptions) {
	tables := &scrubbedTables{damage: b.damage, verifier: tablefile.Verifier{Direct: true}}
	b.scrubber = scrub.New(filepath.Join(o.Dir, scrubFile), tables, o.Logger)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	if !o.SkipVerify {
		running.Go(func() { b.scrubber.Run(ctx) })
	}
	b.hooks.stopScrub = func() {
		cancel()
		running.Wait()
	}
}

// scrubbedTables implements scrub.Tables.
type scrubbedTables struct {
	damage   *damageState
	verifier tablefile.Verifier
}

func (s *scrubbedTables) List() ([]uint64, error) {
	// After a failure the MANIFEST may name tables that were never made.
	if err := s.damage.log.failure(); err != nil {
		return nil, err
	}
	tables, err := liveTables(s.damage.dir)
	return tables, s.damage.report(err)
}

func (s *scrubbedTables) Verify(id uint64, pace func(bytes int) error) error {
	// Under heavy writes most tables are compacted before their turn. Looking each of them up in the MANIFEST would cost
	// more than the scrub itself, and a table that is wrongly missing fails the next open.
	if _, err := os.Stat(table.NewFilename(id, s.damage.dir)); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	s.verifier.Pace = pace
	err := verifyTables(&s.verifier, s.damage.dir, id)
	if errors.Is(err, syscall.EIO) {
		// This is not recorded as damage, because the disk may come back. After a restart the scrub resumes here.
		s.damage.log.fail(&BackgroundError{Err: fmt.Errorf("scrub: %w", err)})
	}
	return s.damage.report(err)
}
