package backup

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/expiry"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/lockqueue"
	"github.com/locuskv/locus/internal/structures/queuefmt"
)

// fill restores all keyspaces under their temporary names, and reads them back.
func (s *restorer) fill(ctx context.Context) error {
	total, fillers := int64(0), make([]*filler, len(s.targets))
	for i, t := range s.targets {
		fillers[i] = &filler{restorer: s, target: t, pieces: s.divide(t.keyspace, pieces(t.parts))}
		total += sizeOfFiles(t.files())
	}
	each := func(do func(*filler) error) error {
		return eachBySize(ctx, fillers, 1, (*filler).size, func(f *filler) error { return f.named(do(f)) })
	}
	written := newCounter(s.o.Progress, total)
	if err := each(func(f *filler) error { return f.create(ctx, rawclient.Of(s.db).CreateKeyspace) }); err != nil {
		return err
	}
	for _, f := range fillers {
		if f.rulesRefused != nil {
			s.done.Omitted = append(s.done.Omitted, Omission{Kind: "rules", Keyspace: f.Name, Reason: f.rulesRefused.Error()})
		}
	}
	if len(fillers) > fewKeyspaces {
		_, _ = s.db.Ranges(ctx) // otherwise the client finds the routes of one keyspace after another
	}
	if err := each(func(f *filler) error { return f.write(ctx, written) }); err != nil {
		return err
	}
	checked := newCounter(s.o.Checked, total)
	return each(func(f *filler) error { return f.compare(ctx, checked) })
}

// files returns the files of a keyspace. Together they have all its records, in its order.
func (t *target) files() (all []file) {
	for _, p := range t.parts {
		all = append(all, p.Files...)
	}
	return all
}

// named adds the name of the keyspace to an error, which may be nil.
func (t *target) named(err error) error {
	if err != nil {
		err = fmt.Errorf("keyspace %q: %w", t.Name, err)
	}
	return err
}

// filler restores one keyspace.
type filler struct {
	*restorer
	*target
	pieces []piece
	sums   []content // of what was written, for each piece
	// expiring says which pieces have records that expire.
	expiring []bool
	// What was written, and left out.
	records, bytes, expired atomic.Int64
	clock                   expiry.Clock
	rulesRefused            error
}

// size counts each range as some data, so that a keyspace with many ranges is created by itself.
func (f *filler) size() int64 { return sizeOfFiles(f.files()) + int64(len(f.parts))*pageBytes/16 }

// content is the count and the hash of the records of a piece that never expire.
type content struct {
	records int64
	sum     uint64
}

// attempts is how many names a restore tries for a keyspace.
const attempts = 3

// create makes a new keyspace with the options of the old one. createKeyspace is the client's entry of that name.
//
// Rule O7: Every restore fills its own keyspace.
// The keyspace has a random name that nobody else knows. So two restores never write to the same keyspace, even if they
// restore the same backup.
//
// Without it: one restore is paused, a second completes, and clients write to "orders". The first then continues and
// overwrites their data.
//
// Tests: TestPausedRestoreWakesUp.
func (f *filler) create(ctx context.Context, createKeyspace func(context.Context, string, client.KeyspaceOptions, rawclient.FormerIDs) error) (err error) {
	o := client.KeyspaceOptions{
		Group: client.GroupRule(f.layout().Group), Replicas: f.Replicas, Quota: f.quota, Protected: f.Protected, Audited: f.Audited,
	}
	if f.version >= jobsAndMerges {
		o.Merge = client.MergePolicy(f.Merge)
	}
	starts := f.starts()
	if f.Hashed {
		o.Partition, o.SplitInto = client.PartitionHash, min(len(starts)+1, maxRanges)
	} else {
		o.SplitAt = thinOut(starts)
	}
	for range attempts {
		name := Unfinished + randomName() + "-" + f.name
		name = name[:min(len(name), keys.MaxNameLen)]
		err = f.createWithRules(ctx, name, o, func(o client.KeyspaceOptions) error { return createKeyspace(ctx, name, o, f.formerIDs(f.target)) })
		// Before cluster version 7, a retry is not recognized, and the name may be taken by this restore itself.
		if exists := (*client.KeyspaceExistsError)(nil); !errors.As(err, &exists) {
			f.filling = name // it may exist in spite of an error
			return err
		}
	}
	return err
}

// Limits on the ranges that a restored keyspace begins with. Their first keys are in one record.
const (
	maxRanges     = 4096
	maxStartBytes = 256 << 10
)

// starts returns where the ranges of a keyspace began, but for the first.
func (t *target) starts() (starts [][]byte) {
	for _, p := range t.parts {
		if len(p.Start) > 0 {
			starts = append(starts, p.Start)
		}
	}
	return starts
}

// thinOut leaves out as many keys as the limits require, evenly.
func thinOut(starts [][]byte) [][]byte {
	for {
		size := 0
		for _, s := range starts {
			size += len(s)
		}
		if len(starts) < maxRanges && size <= maxStartBytes {
			return starts
		}
		var half [][]byte
		for i := 1; i < len(starts); i += 2 {
			half = append(half, starts[i])
		}
		starts = half
	}
}

// write writes the records of the keyspace.
func (f *filler) write(ctx context.Context, progress *counter) (err error) {
	f.result = RestoredKeyspace{Name: f.name, From: f.Name}
	f.sums, f.expiring = make([]content, len(f.pieces)), make([]bool, len(f.pieces))
	ks := f.db.Keyspace(f.filling)
	if err := f.ask(ctx, ks); err != nil {
		return err
	}
	w := ks.BulkWriter(ctx, client.BulkOptions{MaxInFlight: writesAtOnce})
	err = parallel.Each(ctx, atOnce, func(ctx context.Context, worker int) error {
		// The pieces of a worker are next to each other, so the workers write to different ranges.
		for i := worker * len(f.pieces) / atOnce; i < (worker+1)*len(f.pieces)/atOnce; i++ {
			if err := f.copy(ctx, w, i, meter{counter: progress}); err != nil {
				return err
			}
		}
		return nil
	})
	err = cmp.Or(err, w.Close())
	f.result.Records = f.records.Load()
	f.result.Bytes = f.bytes.Load()
	f.result.Expired = f.expired.Load()
	return err
}

// ask asks the cluster for its time.
func (f *filler) ask(ctx context.Context, ks *client.Keyspace) (err error) {
	f.clock, err = expiry.Ask(func() (time.Time, error) {
		at, err := ks.Fresh(ctx, ks.All())
		return at.Time(), err
	})
	return err
}

// writesAtOnce is how many writes may be without an answer.
const writesAtOnce = 8192

// copy writes the records of a piece.
func (f *filler) copy(ctx context.Context, w *client.BulkWriter, i int, read meter) error {
	defer read.flush()
	d := newDigest()
	for r, err := range f.savedIn(ctx, i) {
		if err != nil {
			return err
		}
		read.add(r.Key, r.Value)
		if lockqueue.IsRecord(r.Key, r.Value) { // rule O17
			continue
		}
		if f.version < uint32(version.InlinePayloads) && queuefmt.HasInlinePayload(r.Key, r.Value) {
			return fmt.Errorf("the jobs of a queue need cluster version %d: see locus upgrade", version.InlinePayloads)
		}
		var o []client.WriteOption
		if r.Expires == 0 {
			d.add(r.Key, r.Value)
		} else {
			f.expiring[i] = true
			expires := r.Expires.Time()
			left, ok := f.clock.Left(expires)
			if !ok {
				f.expired.Add(1)
				continue
			}
			o = append(o, client.ExpiresAt(expires), client.TTL(left))
		}
		if err := w.Put(r.Key, r.Value, o...); err != nil {
			return err
		}
		f.records.Add(1)
		f.bytes.Add(int64(len(r.Key) + len(r.Value)))
	}
	f.sums[i] = d.content()
	return nil
}

// savedIn yields the records of a piece.
func (f *filler) savedIn(ctx context.Context, i int) iter.Seq2[client.Item, error] {
	return f.Moment.records(ctx, f.keyspace, f.pieces[i], keys.Span{})
}

var errDiffers = errors.New("what was read back is not what was written")

// compare reads the keyspace back, and compares it with what was written, piece by piece.
func (f *filler) compare(ctx context.Context, progress *counter) error {
	ks := f.db.Keyspace(f.filling)
	if err := f.ask(ctx, ks); err != nil {
		return err
	}
	return parallel.Limited(ctx, len(f.pieces), atOnce, func(ctx context.Context, i int) error {
		got, err := f.readBack(ctx, ks, i, meter{counter: progress})
		if err == nil && got != f.sums[i] {
			err = errDiffers
		}
		return err
	})
}

// readBack returns the content that the keyspace has in a piece, and checks the records that expire.
func (f *filler) readBack(ctx context.Context, ks *client.Keyspace, i int, read meter) (content, error) {
	defer read.flush()
	place := client.RangeInfo{Keyspace: f.filling, Start: f.pieces[i].span.Start, End: f.pieces[i].span.End}
	saved := &expiring{clock: f.clock}
	if f.expiring[i] {
		var stop func()
		saved.pull, stop = iter.Pull2(f.savedIn(ctx, i))
		defer stop()
	}
	d := newDigest()
	for item, err := range ks.Scan(ctx, ks.RangeSpan(place), client.PageBytes(pageBytes)) {
		if err != nil {
			return content{}, err
		}
		read.add(item.Key, item.Value)
		if item.Expires == 0 {
			d.add(item.Key, item.Value)
		} else if !saved.has(item) {
			return content{}, cmp.Or(saved.err, errDiffers)
		}
	}
	if !saved.end() {
		return content{}, cmp.Or(saved.err, errDiffers)
	}
	return d.content(), nil
}

// digest computes the content of a piece. It guards against faults, not against attackers, so its hash is a fast one.
type digest struct {
	hash    *xxhash.Digest
	records int64
}

func newDigest() *digest { return &digest{hash: xxhash.New()} }

func (d *digest) add(key, value []byte) {
	var sizes [8]byte
	binary.LittleEndian.PutUint32(sizes[:], uint32(len(key)))
	binary.LittleEndian.PutUint32(sizes[4:], uint32(len(value)))
	for _, b := range [][]byte{sizes[:], key, value} {
		_, _ = d.hash.Write(b) // a hash never fails
	}
	d.records++
}

func (d *digest) content() content { return content{records: d.records, sum: d.hash.Sum64()} }
