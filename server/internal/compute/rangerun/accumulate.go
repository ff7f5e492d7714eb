package rangerun

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/warning"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
	"github.com/locuskv/locus/udf/operators"
)

const (
	// MinRemembered is the smallest amount of work for one answer in which results are cached. With less, an answer could
	// not reach the end of a cell.
	MinRemembered = 1 << 20
	// maxAccumulators bounds the accumulators that wait to be merged at the end of an answer.
	maxAccumulators = 8 << 20
	// smallAnswer is a size of accumulators that merge to far less than the limit of a WebAssembly function.
	smallAnswer = 1 << 20
	// An accumulator above smallAccumulator is cached only if it is at most 1/accumulatorShare the size of its input
	// records. Merging a larger one would cost about as much as rereading them.
	smallAccumulator, accumulatorShare = 4 << 10, 16
	// tried is how many bytes of records are read before deciding that a function's results are too large to cache.
	tried = 4 << 20
	// maxArgument is the size of the largest argument with which results are cached. Each cell needs an accumulator of its
	// own, which decodes the argument.
	maxArgument = 64 << 10
)

// cellTime is how long a slow function may take for a cell before the cell is given up. Until then an answer waits for the
// end of the smallest cell, because the next run would find nothing otherwise.
const cellTime = 2 * time.Second

// forgetFor is how long a function whose results can't be cached runs without an accumulator for each cell, which would
// only cost time.
const forgetFor = time.Minute

// unsuitable holds the names of results that can't be cached.
type unsuitable struct {
	mu    sync.Mutex
	until map[string]time.Time
}

func (u *unsuitable) has(name string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return time.Now().Before(u.until[name])
}

func (u *unsuitable) add(name string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.until == nil || len(u.until) >= 1000 {
		u.until = make(map[string]time.Time)
	}
	u.until[name] = time.Now().Add(forgetFor)
}

// Repeatable is a range function that can declare that equal records and arguments yield equal accumulators.
type Repeatable interface{ Deterministic() bool }

// resultName returns the cache key for a function's partial results. It includes everything that can affect them. It
// returns "" if the results are not to be cached.
func resultName(f functions.Function, req *locuspb.RunRangeRequest) string {
	if r, ok := f.Runnable.(Repeatable); !ok || !r.Deterministic() || req.PageBytes > 0 || req.WorkBytes < MinRemembered || len(req.Argument) > maxArgument {
		return ""
	}
	argument := req.Argument
	if req.Function == api.FunctionQuery {
		argument = operators.GroupsOf(argument)
	}
	user := ""
	if f.Hash != "" { // a guest's accumulator can have what the guest has kept from the user's other runs
		user = share.UserBehind(req.Owner)
	}
	name := sha256.New()
	for _, s := range []string{req.Function, f.Hash, req.Table, user} {
		_, _ = name.Write(append(binary.AppendUvarint(nil, uint64(len(s))), s...)) // a hash returns no errors
	}
	_, _ = name.Write(append([]byte{byte(req.Codec)}, argument...))
	return string(name.Sum(nil))
}

// accumulation is the work of a range function for one answer. Each cell gets an accumulator of its own, which the
// store caches. In the end they are merged. For a function that takes columns, fanOut takes over.
type accumulation struct {
	*work
	log    *host.Log
	f      udf.Runnable
	cells  *raftstore.Cells
	enough func(read int) bool
	keeps  bool // results can be cached

	open udf.Accumulator // has records that are not in done yet; or nil
	done [][]byte        // accumulators in key order
	size int             // of done
	// single: one accumulator takes everything that is read from here on, because the function's results can't be cached.
	single bool
	// read and made are the sizes of the records that had to be read, and of the accumulators made of them.
	read, made int
}

// accumulate runs a range function over cells until enough was read, and sets the key to resume from.
func (w *work) accumulate(log *host.Log, f udf.Runnable) error {
	a := &accumulation{work: w, log: log, f: f, enough: w.workload()}
	defer a.close()
	name := w.name
	if name == "" {
		if err := a.begin(); err != nil {
			return err
		}
		if _, ok := w.needsOf(a.open); ok {
			name = columnsOnly
		}
	}
	var err error
	if a.cells, err = w.snapshot.Cells(w.span, w.layout.HeaderLen(), name); err != nil {
		return err
	}
	defer a.cells.Close()
	a.keeps = w.name != "" && a.cells.Remembers()
	if w.resp.Resume, err = a.readCells(); err != nil {
		return err
	}
	return a.finish()
}

// readCells works until enough was read, and returns the key to resume from. It creates no accumulator as long as results
// are cached.
func (a *accumulation) readCells() (resume []byte, err error) {
	for full := false; err == nil && !full && a.cells.Next(); {
		if known, ok := a.cells.Known(); ok {
			err = a.take(known)
			full = a.size > maxAccumulators || a.enoughAfter(known)
			continue
		}
		if err := a.begin(); err != nil {
			return nil, err
		}
		if needs, ok := a.needsOf(a.open); ok {
			a.single = a.serial
			return (&fanOut{accumulation: a, needs: needs}).run()
		}
		a.single = a.single || !a.keeps
		full, err = a.add()
	}
	return a.cells.Resume(), err
}

// cacheEntry returns the lines of a log's warnings, a zero byte, and the accumulator.
func cacheEntry(log *host.Log, value []byte) []byte {
	return slices.Concat([]byte(strings.Join(log.Warnings(), "\n")), []byte{0}, value)
}

// take adds a cached result.
//
// Rule K5: A cached result expires with its first record.
// A run on the latest data compares a result's next expiry time with the clock, as it does for records (rule C7).
//
// Without it: a sum includes a record that a get reports as expired.
//
// Tests: TestRememberedResults in server.
func (a *accumulation) take(known raftstore.Result) error {
	if a.mayHaveExpired(known.Expires) { // rule K5
		return errExpired
	}
	if _, err := a.encode(); err != nil {
		return err
	}
	warnings, value, _ := bytes.Cut(known.Value, []byte{0})
	if len(warnings) > 0 {
		a.resp.Warnings = warning.Merge(a.resp.Warnings, strings.Split(string(warnings), "\n")...)
	}
	a.append(value)
	a.resp.Records += uint64(known.Records)
	a.resp.Bytes += uint64(known.Bytes)
	a.resp.Remembered += uint64(known.Records)
	a.rememberedBytes += uint64(known.Bytes)
	return nil
}

// enoughAfter is enough for a cached result. Cached results extend an answer beyond its bytes of records while it is
// small, so an unchanged range takes one answer whatever its size.
func (a *accumulation) enoughAfter(known raftstore.Result) bool {
	if a.newest { // which has to be done in one answer
		return a.enough(0)
	}
	return a.enough(known.Bytes) && (a.size+len(known.Value) > smallAnswer || !time.Now().Before(a.until))
}

// begin opens an accumulator, unless one is open.
func (a *accumulation) begin() error {
	if a.open != nil {
		return nil
	}
	asked := time.Now()
	acc, err := a.f.NewAccumulator(a.log, udf.Codec(a.req.Codec), a.req.Argument)
	if err == nil {
		a.open, a.until = acc, a.until.Add(time.Since(asked)) // it may have waited for an instance
	}
	return err
}

// add adds the records of a cell, and caches the result. A part ends at the end of a cell, unless the function is slow
// or the work is on the newest data: that must not take long, and is repeated if it has not reached the end.
func (a *accumulation) add() (full bool, err error) {
	began, read := time.Now(), tally{}
	err = a.eachBatch(a.log, a.cells.Scan, func(b raftstore.Batch) (more bool, err error) {
		if err := addBatch(a.log, a.open, b); err != nil {
			return false, err
		}
		read.count(b)
		full = a.enough(b.Bytes)
		if full && !a.single && !a.newest {
			took := time.Since(began)
			return took < workTime || took < cellTime && a.cells.TooSmall(), nil
		}
		return !full, nil
	})
	if err != nil || a.single || full && a.newest && a.cells.Resume() != nil {
		return full, err
	}
	value, err := a.encode()
	if err != nil {
		return false, err
	}
	if a.worthKeeping(value, read.size) {
		a.cells.Keep(cacheEntry(a.log, value))
		a.warmedBytes += read.cold
	}
	a.judge(value, read.size)
	return full || a.size > maxAccumulators, nil
}

// worthKeeping reports whether the accumulator of so many bytes of records should be cached.
func (a *accumulation) worthKeeping(value []byte, read int) bool {
	return !a.log.Used() && (len(value) <= smallAccumulator || len(value)*accumulatorShare <= read)
}

// judge switches to a single accumulator if the function's results turn out not to be worth caching.
func (a *accumulation) judge(value []byte, read int) {
	a.read, a.made = a.read+read, a.made+len(value)
	if a.log.Used() || a.read >= tried && a.made*accumulatorShare > a.read {
		a.single, a.unsuited = true, a.name != ""
	}
}

// encode moves the open accumulator, if there is one, to those that are done.
func (a *accumulation) encode() (value []byte, err error) {
	if a.open == nil {
		return nil, nil
	}
	if value, err = a.open.Encode(a.log); err == nil {
		a.append(value)
	}
	a.close()
	return value, err
}

func (a *accumulation) append(value []byte) {
	a.done = append(a.done, value)
	a.size += len(value)
}

// close ends the open accumulator, if there is one.
func (a *accumulation) close() {
	if a.open != nil {
		a.resp.Fuel += a.open.Fuel()
		a.open.Close()
		a.open = nil
	}
}

// finish merges the accumulators into the one of the answer.
func (a *accumulation) finish() error {
	if _, err := a.encode(); err != nil {
		return err
	}
	if len(a.done) == 1 {
		a.resp.Accumulator = a.done[0]
		return nil
	}
	merged, err := a.f.Merge(a.log, udf.Codec(a.req.Codec), a.req.Argument, a.done)
	a.resp.Fuel += merged.Fuel
	a.resp.Accumulator = merged.Result
	if tooLarge := (*api.LimitError)(nil); a.newest && errors.As(err, &tooLarge) {
		a.resp.Resume = a.span.Start // at a timestamp there may be several answers
		return nil
	}
	return err
}
