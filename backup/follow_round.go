package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/backup/internal/changelog"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/feedread"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/structures/queuefmt"
)

// errMoved says that a keyspace got or lost its name while a round was running, so that the round needs a later end.
var errMoved = errors.New("keyspaces keep being created, dropped or restored")

// round adds a segment that ends now, unless another follower has just done so. However far the log is behind, one segment
// catches up, because a range reads all its later versions for each request.
func (f *follower) round(ctx context.Context) (wrote bool, err error) {
	for range listings {
		now, err := f.fresh(ctx)
		if err == nil {
			err = f.findLast(ctx, now)
		}
		if err != nil {
			return false, err
		}
		if f.last != nil && f.last.name != f.own && !f.o.Once && now.Time().Sub(f.last.name.end.at.Time()) < f.o.Interval*3/2 {
			return false, nil
		}
		if f.last != nil && now <= f.last.name.end.at {
			return true, nil
		}
		err = f.extend(ctx, now)
		if lost, ok := errors.AsType[*client.TimestampUnavailableError](err); ok && f.last != nil {
			if err = f.afterLoss(ctx, lost); err == nil && f.last.name != f.own {
				continue
			}
		}
		if !errors.Is(err, errMoved) && !errors.As(err, new(*client.KeyspaceNotFoundError)) {
			return err == nil, err
		}
		if err := retry.Sleep(ctx, 100*time.Millisecond); err != nil {
			return false, err
		}
	}
	return false, errMoved
}

// fresh returns a timestamp above all acknowledged writes of the keyspaces.
func (f *follower) fresh(ctx context.Context) (client.Timestamp, error) {
	var known []keyspace
	if f.definitions != nil {
		for _, k := range f.definitions.Keyspaces {
			known = append(known, k.keyspace)
		}
	} else if found, err := f.chooseNow(ctx, f.db, false); err == nil {
		known = found.chosen
	}
	fresh, err := f.freshFor(ctx, f.db, known)
	if err != nil {
		return 0, err
	}
	now, err := f.db.Snapshot(ctx, fresh)
	if err != nil {
		return 0, err
	}
	return now.Timestamp(), nil
}

// findLast reads the newest segment, unless the follower knows it. After a damaged one a new chain begins.
func (f *follower) findLast(ctx context.Context, now client.Timestamp) error {
	var known client.Timestamp
	if f.last != nil {
		known = f.last.name.end.at
	}
	name, ok, err := f.log.newest(ctx, now, known)
	if err != nil || ok && f.last != nil && name == f.last.name {
		return err
	}
	f.last, f.definitions = nil, nil
	if !ok {
		return f.log.repo.checkWritable(ctx) // a bucket that has lost its folder lists as empty
	}
	last, _, err := f.log.read(ctx, name)
	if err == nil {
		f.definitions, err = f.log.definitions(ctx, last)
	}
	switch {
	case err == nil:
		f.last = last
	case isDamage(err):
		f.definitions = nil
		f.notes.tell(fmt.Sprintf("the log has a gap, and begins again with a full backup: %s", err))
	default:
		return err
	}
	return nil
}

// afterLoss begins a new chain, because the cluster no longer has the changes since the last segment. It does nothing if
// another follower has gone on meanwhile, which releases the older changes.
func (f *follower) afterLoss(ctx context.Context, lost error) error {
	before := f.last.name
	if err := f.findLast(ctx, Newest); err != nil || f.last != nil && f.last.name != before {
		return err
	}
	now, err := f.fresh(ctx)
	if err != nil {
		return err
	}
	f.last, f.definitions = nil, nil
	if err = f.extend(ctx, now); err == nil {
		f.notes.tell(fmt.Sprintf("the log has a gap after %s, and begins again with a full backup: %s", timeOf(before.end.at), plain(lost)))
	}
	return err
}

// extend writes the segment that continues f.last up to a timestamp, or a later one. Without f.last it begins a chain.
func (f *follower) extend(ctx context.Context, to client.Timestamp) (err error) {
	d, to, err := f.pollAfter(ctx, to)
	if err != nil {
		return err
	}
	end := link{to, rand.Uint32()}
	s := &segment{name: segmentName{end, end}, selection: f.selection, Began: to}
	folder := f.log.folder() + "/" + hourOf(to)
	w := &entryWriter{repo: f.log.repo, folder: folder, prefix: fmt.Sprintf("%016x-%08x", uint64(to), end.random), batch: f.entries[:0]}
	if f.last == nil {
		err = f.advance(ctx, client.BackupPosition{From: to})
	} else {
		s.name.after, s.Began = f.last.name.end, f.last.Began
		err = f.read(ctx, s, d, w)
	}
	if err == nil {
		s.Definitions, err = f.log.store(ctx, f.db, d, to, f.last, f.definitions)
	}
	f.entries, s.Files = w.batch, w.files
	if err != nil {
		w.discard(ctx)
		return err
	}
	if err := f.log.write(ctx, s, w.batch); err != nil {
		return err // the files stay, because the segment may have been stored all the same
	}
	f.last = s
	f.definitions = d
	f.own = s.name
	return nil
}

// pollAfter returns the definitions for a segment, and its end, which is to or later.
//
// Rule O22: A segment has every keyspace that exists at its end.
// The keyspaces are listed after the end is chosen. If one has gone, it may have existed there, so a later end is chosen.
// A keyspace that appears is copied whole, as of the earliest timestamp at which it has its name. A dropped keyspace
// is read up to its drop, which the segment's end must have passed. If the cluster has not kept it, a restore refuses the
// moments within its last segment (Moment.describe), and Intervals leaves them out.
//
// Without it: "orders" is replaced during a round, and the restore of that moment silently has no "orders", or half of them.
//
// Tests: TestO22….
func (f *follower) pollAfter(ctx context.Context, to client.Timestamp) (*definitions, client.Timestamp, error) {
	before := f.definitions
	for attempt := range listings {
		d, err := f.poll(ctx)
		if err != nil || before == nil {
			return d, to, err
		}
		if d.Dropped, err = f.pollDropped(ctx); err != nil {
			return nil, 0, err
		}
		late := slices.ContainsFunc(d.Dropped, func(k loggedKeyspace) bool { _, listed := d.keyspace(k.ID); return listed || k.Until > to })
		if !late && len(before.lost(d)) == 0 {
			return d, to, nil
		}
		if err := retry.Sleep(ctx, time.Duration(attempt)*20*time.Millisecond); err != nil { // a drop may wait for a silent node
			return nil, 0, err
		}
		now, err := f.fresh(ctx)
		if err != nil {
			return nil, 0, err
		}
		before, to = d, max(to, now)
	}
	return nil, 0, errMoved
}

// poll returns the cluster's definitions, without the files of the functions.
func (f *follower) poll(ctx context.Context) (_ *definitions, err error) {
	var cluster catalog
	if !f.o.NoJobs {
		if cluster.jobs, err = f.db.JobDefinitions(ctx); err != nil {
			return nil, err
		}
	}
	all, err := cluster.readRest(ctx, f.db)
	if err != nil {
		return nil, err
	}
	found, err := f.choose(f.db, all)
	if err != nil {
		return nil, err
	}
	d, expiries := new(definitions), make(map[uint32]bool)
	for _, j := range cluster.jobs {
		expiries[j.Keyspace] = expiries[j.Keyspace] || j.Expiries
	}
	for _, k := range found.chosen {
		mayBeApp := k.Protected && k.Elements == 1
		needed := expiries[k.ID] || mayBeApp
		d.Keyspaces = append(d.Keyspaces, loggedKeyspace{keyspace: k, Expiries: needed, AllExpiries: needed})
	}
	slices.SortFunc(d.Keyspaces, func(a, b loggedKeyspace) int { return int(a.ID) - int(b.ID) })
	if d.Functions, d.Omitted, err = activeFunctions(ctx, f.db, cluster.functions, f.restricted, found.chosen); err != nil {
		return nil, err
	}
	if !f.o.NoJobs {
		d.Jobs = new(savedJobs)
		for _, j := range cluster.jobs {
			_, on := d.keyspace(j.Keyspace)
			if _, into := d.keyspace(j.Into); on || into {
				d.Jobs.add(j, cluster)
			}
		}
	}
	d.access, err = readAccess(ctx, f.db, f.restricted && !f.o.Users)
	return d, err
}

// roundPatience is how long a round waits for a range before it begins again.
const roundPatience = time.Minute

// read adds the entries of a segment to w, and completes the keyspaces of d.
func (f *follower) read(ctx context.Context, s *segment, d *definitions, w *entryWriter) error {
	defer f.keepHolding(ctx, s.name.after.at)()
	if f.o.NoJobs {
		s.NoRecords = "the continuous backup ran with --no-jobs"
	}
	var refused sync.Once
	room, copying := feedread.NewRoom(), make(chan struct{}, atOnce)
	one := func(ctx context.Context, k *loggedKeyspace) (err error) {
		before, known := f.definitions.keyspace(k.ID)
		r := feedread.Request{
			Span: k.layout().All(), From: hlc.Timestamp(s.name.after.at), To: hlc.Timestamp(cmp.Or(k.Until, s.name.end.at)),
			Expiries: k.Expiries || before.Expiries, Dropped: k.Until != 0, Patience: roundPatience, Room: room,
		}
		change := func(c *locuspb.Change) error {
			if key, err := k.layout().Decode(c.Key); err == nil && queuefmt.HasInlinePayload(key, c.Value) {
				s.inline.Store(true)
			}
			return w.add(ctx, changelog.Entry{Change: c})
		}
		record := func(c *locuspb.Change) error { return w.add(ctx, changelog.Entry{Record: true, Change: c}) }
		requests := []feedread.Request{r}
		if known {
			k.Since = before.Since
			k.AllExpiries = k.AllExpiries && before.AllExpiries
		} else {
			copying <- struct{}{}
			first := r
			if r.Dropped { // it has no name to scan it by
				first.To = hlc.Timestamp(k.Since)
				err = feedread.Existing(ctx, f.db, first, change)
				if early, ok := errors.AsType[*client.TimestampUnavailableError](err); ok && early.Oldest < k.Until && k.Rules != (rules{}) {
					k.Since, first.To = early.Oldest, hlc.Timestamp(early.Oldest) // it has no history before its moves (rule L45)
					err = feedread.Existing(ctx, f.db, first, change)
				}
			} else {
				k.Since, err = f.copy(ctx, k.keyspace, s.name, change)
			}
			<-copying
			if err != nil {
				return err
			}
			r.From = hlc.Timestamp(k.Since)
			requests = []feedread.Request{r, r}
			requests[1].From, requests[1].To = 0, r.From
		}
		if err := feedread.Changes(ctx, f.db, r, change); err != nil || f.o.NoJobs {
			return err
		}
		for _, r := range requests {
			err := feedread.Records(ctx, f.db, r, record)
			if none, ok := errors.AsType[*feedread.NoRecordsError](err); ok {
				refused.Do(func() { s.NoRecords = none.Reason })
			} else if err != nil {
				return err
			}
		}
		return nil
	}
	// The round begins again if a keyspace is dropped before it is read. New ones are the likeliest to go, so they come
	// first, the newest at the front, and don't compete with the others.
	isNew := func(k loggedKeyspace) bool { _, known := f.definitions.keyspace(k.ID); return !known }
	old := max(0, slices.IndexFunc(d.Keyspaces, isNew))
	for _, some := range [][]loggedKeyspace{d.Keyspaces[old:], d.Keyspaces[:old]} {
		err := parallel.Limited(ctx, len(some), smallAtOnce, func(ctx context.Context, i int) error { return one(ctx, &some[len(some)-1-i]) })
		if err != nil {
			return err
		}
	}
	return f.readDropped(ctx, d, one)
}

// copy emits the records of a keyspace that has appeared, as of the earliest timestamp of a segment at which it can be
// read, and returns that timestamp. Most such keyspaces are new, and empty then. The timestamp is below the segment's end,
// so it shows which segment has the copy.
func (f *follower) copy(ctx context.Context, k keyspace, n segmentName, emit func(*locuspb.Change) error) (client.Timestamp, error) {
	ks, layout := f.db.Keyspace(k.Name), k.layout()
	at := n.after.at
	rest := client.RangeInfo{Keyspace: k.Name}
	begun := false
	waiting := patience{longest: roundPatience}
	for {
		err := waiting.do(ctx, func() (advanced bool, _ error) {
			for item, err := range ks.Scan(ctx, ks.RangeSpan(rest), client.AtTimestamp(at), client.PageBytes(pageBytes)) {
				if err == nil {
					key := layout.Encode(item.Key)
					err = emit(&locuspb.Change{Key: key, Value: item.Value, Timestamp: uint64(item.Timestamp), Expires: uint64(item.Expires)})
				}
				if err != nil {
					return advanced, err
				}
				rest.Start = position(layout, item.Key) // the index drops a record that comes twice
				begun = true
				advanced = true
			}
			return advanced, nil
		})
		early, ok := errors.AsType[*client.TimestampUnavailableError](err)
		switch {
		case !ok:
			return at, err
		case begun || at == n.end.at-1 || early.Oldest >= n.end.at:
			return 0, errMoved
		case early.Oldest > at:
			at = early.Oldest
		default:
			at = n.end.at - 1
		}
	}
}
