// Package scrub schedules the background verification of an engine's tables.
//
// A pass visits the tables that existed when it began, in the order of their numbers, which is oldest first. It reads
// at a fixed rate, and a rest follows it. The position is kept in a file, so a restart neither repeats a pass nor
// postpones one.
package scrub

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/base/vfs"
)

const (
	// bytesPerSecond is a few percent of a slow disk's throughput, and covers a terabyte in a day and a half.
	bytesPerSecond = 8 << 20
	// rest is the time between the end of a pass and the beginning of the next.
	rest = time.Hour
	// delay leaves the disk to recovery after a start. It is also the pause after an error.
	delay = 10 * time.Second
	// saveBytes is how much is read before the position is saved at the end of a table.
	saveBytes = 64 << 20
)

// Tables is what a Scrubber verifies.
type Tables interface {
	// List returns the numbers of the tables, ascending.
	List() ([]uint64, error)
	// Verify checks a table, unless it has been removed. It calls pace after each read, and gives up if that fails.
	// After an error the same table is tried again later.
	Verify(id uint64, pace func(bytes int) error) error
}

// Stats is the progress of a Scrubber.
type Stats struct {
	Bytes, Tables, Passes uint64    // since New
	LastPass              time.Time // when the last pass ended, also before a restart; zero if none has
}

// position is the content of the file.
type position struct {
	Done     uint64 `json:"done"`      // the last table that this pass has verified
	Last     uint64 `json:"last"`      // the table with which this pass ends; 0 between passes
	LastPass int64  `json:"last_pass"` // Unix seconds
}

// Scrubber verifies all tables again and again.
type Scrubber struct {
	file   string
	tables Tables
	log    *slog.Logger

	at      position // belongs to Run, like unsaved
	unsaved int      // bytes read since the position was saved

	bytes, verified, passes atomic.Uint64
	lastPass                atomic.Int64
}

// New returns a Scrubber that continues at the position in a file. If the file can't be read, it begins a new pass.
func New(file string, tables Tables, log *slog.Logger) *Scrubber {
	s := &Scrubber{file: file, tables: tables, log: log}
	if text, err := os.ReadFile(file); err != nil || json.Unmarshal(text, &s.at) != nil {
		s.at = position{}
	}
	s.lastPass.Store(s.at.LastPass)
	return s
}

// Stats may be called from any goroutine.
func (s *Scrubber) Stats() Stats {
	stats := Stats{Bytes: s.bytes.Load(), Tables: s.verified.Load(), Passes: s.passes.Load()}
	if t := s.lastPass.Load(); t != 0 {
		stats.LastPass = time.Unix(t, 0)
	}
	return stats
}

// Run scrubs until ctx ends.
func (s *Scrubber) Run(ctx context.Context) {
	for retry.Sleep(ctx, s.pause()) == nil {
		if err := s.Pass(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("the scrub of tables was interrupted", "error", err)
		}
	}
}

// pause is at most rest, even if the clock was set back.
func (s *Scrubber) pause() time.Duration {
	if s.at.Last != 0 {
		return delay
	}
	return max(delay, min(rest, time.Until(time.Unix(s.at.LastPass, 0).Add(rest))))
}

// Pass finishes the current pass, or makes a new one. REQUIRES: Run is not running on another goroutine.
func (s *Scrubber) Pass(ctx context.Context) error {
	ids, err := s.tables.List()
	if err != nil {
		return err
	}
	defer s.save()
	if s.at.Last == 0 && len(ids) > 0 {
		s.at.Last = ids[len(ids)-1]
	}
	pace := func(bytes int) error {
		s.bytes.Add(uint64(bytes))
		s.unsaved += bytes
		return retry.Sleep(ctx, time.Duration(bytes)*time.Second/bytesPerSecond)
	}
	for _, id := range ids {
		if id <= s.at.Done || id > s.at.Last {
			continue
		}
		if err := s.tables.Verify(id, pace); err != nil {
			return err
		}
		s.verified.Add(1)
		s.at.Done = id
		if s.unsaved >= saveBytes {
			s.save()
		}
	}
	s.at = position{LastPass: time.Now().Unix()}
	s.lastPass.Store(s.at.LastPass)
	s.passes.Add(1)
	return nil
}

// save only logs a failure, as on a full disk: an older position merely repeats some work.
func (s *Scrubber) save() {
	s.unsaved = 0
	text, err := json.Marshal(s.at)
	if err == nil {
		err = vfs.WriteFile(vfs.OS(), s.file, append(text, '\n'))
	}
	if err != nil {
		s.log.Warn("can't save the position of the scrub", "error", err)
	}
}
