package shuffle

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/share"
)

const (
	// PartMemory is what a part reserves. It sorts in one half. The other half has its groups, or what it fetches ahead.
	PartMemory = 32 << 20
	// MaxRow is the size of the largest row.
	MaxRow = 2 << 20
	// Orphaned is how long the outputs of a run are kept after its coordinator was last heard.
	Orphaned = 10 * time.Minute
	// diskShare: the files of one owner take at most one in diskShare of the space that would be free without them.
	diskShare = 4
)

// Options of a Store.
type Options struct {
	// Dir is the store's own directory. It is emptied by Open, and made when it is needed.
	Dir string
	// Parts is the number of parts that may work at the same time.
	Parts int
	// Kept is how many bytes of outputs may be in memory.
	Kept int64
	// SortBytes is how much a part sorts at a time. Default PartMemory/2.
	SortBytes int
	// Disk returns the free space of the disk, and how much of it must stay free.
	Disk func() (available, least uint64, err error)
}

// Rule H4: Memory and disk use are bounded.
// A part waits until it can reserve 32 MiB, and spills sorted runs to disk. The files of one user take at most a quarter of
// the free space, and all files never the node's minimum free space. A reader has at most 64 lanes of outputs open, and prefetches at most
// 1 MiB in each. A shuffled join keeps at most 4 MiB of the matches of one key, and reads larger sets again for each
// record.
//
// Without it: one query crashes the node or blocks writes to all its ranges.
//
// Tests: TestH4DiskIsBounded, TestH4APartWaitsForMemory, TestOrphansAreDeleted; in server/pipeline,
// TestJoinedRecordsAreBounded, TestH4TheRowsOfOneKeyNeedNotFit.

// Store has the outputs of one node. It is safe for concurrent use.
type Store struct {
	*state
	owner string // of the outputs that are made through this value
}

type state struct {
	o       Options
	parts   *semaphore.Weighted
	kept    atomic.Int64 // bytes of blocks in memory
	spilled atomic.Int64 // bytes that were ever written to files

	mu struct {
		sync.Mutex
		runs map[string]*run
	}
	disk struct {
		sync.Mutex
		share.Ledger // the bytes of blocks in files; its Max is from the last look at the free space
	}
}

// run has the outputs of one run of a pipeline.
type run struct {
	heard   time.Time
	outputs map[uint64]*output
}

// Open makes a store without outputs. It deletes the files of an earlier process.
func Open(o Options) (*Store, error) {
	o.SortBytes = cmp.Or(o.SortBytes, PartMemory/2)
	if err := os.RemoveAll(o.Dir); err != nil {
		return nil, fmt.Errorf("shuffle: deleting old outputs: %w", err)
	}
	s := &Store{state: &state{o: o, parts: semaphore.NewWeighted(int64(o.Parts))}}
	s.disk.Name = "bytes of pipelines on disk"
	s.disk.Cure = "a user gets a quarter of the free space, and never less than --min-free-bytes stay free"
	s.mu.runs = make(map[string]*run)
	return s, nil
}

// For returns the same store, with new outputs counted for an owner.
func (s *Store) For(owner string) *Store { return &Store{state: s.state, owner: owner} }

// Reserve waits until there is memory for a part. The caller must call release.
func (s *Store) Reserve(ctx context.Context) (release func(), err error) {
	if err := s.parts.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	return func() { s.parts.Release(1) }, nil
}

// Stats are the bytes of a store's outputs, also of those that are not complete.
type Stats struct {
	Memory, Disk int64
	Spilled      int64 // written to files since the store was opened
}

// Stats returns the present figures.
func (s *Store) Stats() Stats { return Stats{s.kept.Load(), s.Usage().Used, s.spilled.Load()} }

// Usage returns the use of the disk space that outputs share.
func (s *Store) Usage() share.Usage {
	s.disk.Lock()
	defer s.disk.Unlock()
	return s.disk.Usage()
}

// keep takes memory for a block, and reports whether there is any.
func (s *Store) keep(n int) bool {
	if s.kept.Add(int64(n)) > s.o.Kept {
		s.kept.Add(-int64(n))
		return false
	}
	return true
}

// file takes disk space for a block (rule H4).
func (s *Store) file(n int) error {
	available, least, err := s.o.Disk()
	if err != nil {
		return fmt.Errorf("shuffle: finding the free space: %w", err)
	}
	s.disk.Lock()
	defer s.disk.Unlock()
	free := int64(available) + s.disk.Total()
	s.disk.Max = max(0, min(share.Each(free/diskShare), free-int64(least)))
	if err := s.disk.Admits(share.Claimant{Owner: s.owner}, int64(n)); err != nil {
		return err
	}
	s.disk.Add(s.owner, int64(n))
	s.spilled.Add(int64(n))
	return nil
}

// unfile gives back the disk space of a block, and returns what is still taken.
func (s *Store) unfile(n int) int64 {
	s.disk.Lock()
	defer s.disk.Unlock()
	s.disk.Add(s.owner, -int64(n))
	return s.disk.Total()
}

// publish makes an output readable, and gives it its id.
func (s *Store) publish(name string, o *output) {
	o.info.Id = rand.Uint64()
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.mu.runs[name]
	if r == nil {
		r = &run{outputs: make(map[uint64]*output)}
		s.mu.runs[name] = r
	}
	r.heard, r.outputs[o.info.Id] = time.Now(), o
}

// Read returns the next rows of an output.
func (s *Store) Read(req *locuspb.ReadOutputRequest) *locuspb.ReadOutputResponse {
	var o *output
	s.mu.Lock()
	if r := s.mu.runs[req.Run]; r != nil {
		o = r.outputs[req.Id]
	}
	s.mu.Unlock()
	if o == nil {
		return &locuspb.ReadOutputResponse{Lost: "the node no longer has them"}
	}
	rows, next, err := o.read(api.SpanFromProto(req.Span), req.Position, int(min(req.MaxBytes, mostFetched)))
	if err != nil {
		s.Keep(&locuspb.KeepOutputsRequest{Run: req.Run, Drop: []uint64{req.Id}}) // so that the coordinator finds it gone
		return &locuspb.ReadOutputResponse{Lost: err.Error()}
	}
	return &locuspb.ReadOutputResponse{Rows: rows, Position: next}
}

// Keep does what the coordinator of a run asks for. The caller must not change the outputs that it lists.
func (s *Store) Keep(req *locuspb.KeepOutputsRequest) *locuspb.KeepOutputsResponse {
	resp := &locuspb.KeepOutputsResponse{}
	var gone []*output
	s.mu.Lock()
	if r := s.mu.runs[req.Run]; r != nil {
		r.heard = time.Now()
		for _, id := range req.Drop {
			if o := r.outputs[id]; o != nil {
				gone = append(gone, o)
				delete(r.outputs, id)
			}
		}
		for _, o := range r.outputs {
			if req.End {
				gone = append(gone, o)
			} else if req.List {
				resp.Outputs = append(resp.Outputs, o.info)
			}
		}
		if req.End {
			delete(s.mu.runs, req.Run)
		}
	}
	s.mu.Unlock()
	deleteAll(gone)
	return resp
}

// Expire deletes the outputs of the runs whose coordinators were last heard before a time.
func (s *Store) Expire(before time.Time) {
	var gone []*output
	s.mu.Lock()
	for name, r := range s.mu.runs {
		if r.heard.Before(before) {
			gone = slices.AppendSeq(gone, maps.Values(r.outputs))
			delete(s.mu.runs, name)
		}
	}
	s.mu.Unlock()
	deleteAll(gone)
}

func deleteAll(outputs []*output) {
	for _, o := range outputs {
		o.delete()
	}
}
