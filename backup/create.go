package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/expiry"
	"github.com/locuskv/locus/internal/admin/feedread"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

// CreateOptions configure Create. The zero value is a backup of all keyspaces.
type CreateOptions struct {
	// Keyspaces are the names of the keyspaces to back up. Empty: all that exist. One keyspace of a protected table
	// stands for both.
	Keyspaces []string
	// Exclude are the names of keyspaces that a backup of all leaves out. Such a keyspace may be dropped and created again
	// while the backup is made, and need not exist.
	Exclude []string
	// At is the timestamp of the data, within the retention window. Default: the present. The keyspaces, functions and job
	// definitions are those that exist now: a keyspace that was created later is empty, and one that was replaced is an error.
	At client.Timestamp
	// Resume is the id of an incomplete backup to continue, up to about an hour after its process died or failed. The
	// backup keeps its original list of keyspaces.
	Resume string
	// Init makes the repository, for its first backup. Otherwise a repository that does not exist is a *NoRepositoryError,
	// because its disk may not be mounted. With Init a repository that exists is an error.
	Init bool
	// NoJobs leaves out the definitions of triggers, schedules and window jobs, and all tasks and messages, for a
	// cluster that can't read them.
	NoJobs bool
	// Users makes it an error if the users can't be saved. The backup of an administrator of the cluster always has them,
	// with the grants and limits that they have when it ends, but never their tokens.
	Users bool
	// BytesPerSecond bounds how fast keys and values are read, to protect other traffic. Default: no limit.
	BytesPerSecond int64
	// Progress, if not nil, is called while records are read. It counts bytes of keys and values; the total is an
	// estimate.
	Progress Progress
	// Note, if not nil, gets a log message while the backup waits for the cluster. Calls don't overlap.
	Note func(text string)

	fullEvery time.Duration // see plan.FullEvery
}

const (
	// atOnce is how many ranges are read, or files written, at a time.
	atOnce = 4
	// smallAtOnce is the same for ranges of at most a page, which take round trips but little memory or work.
	smallAtOnce = 64
	// fewKeyspaces is the number up to which a backup asks for the ranges of each keyspace, and not for all ranges.
	fewKeyspaces = 8
)

// pace says how long and how often a backup does what it does all the time.
type pace struct {
	first time.Duration // length of the hold until the plan is written: if the process dies before, nobody resumes; 0: hold
	last  time.Duration // the age of the timestamp at which a backup ends, complete or not
	hold  time.Duration // length of the hold on the timestamp. If the process dies, a backup can be resumed for as long
	renew time.Duration // between two renewals of the hold
	watch time.Duration // between two looks at the cluster's disks
	wait  time.Duration // for a cluster that refuses requests or does not answer; after it, most of the hold is left to resume
}

// usual is the pace of backups outside of tests. An hour is the longest hold that the cluster grants at once.
// It grants holds for 24 hours in all.
var usual = pace{
	last: 24 * time.Hour, first: 10 * time.Minute, hold: time.Hour, renew: 5 * time.Minute, watch: 10 * time.Second, wait: 10 * time.Minute,
}

// Create makes a backup of a cluster's data as of one timestamp, which is above every write that was acknowledged
// before. Writes go on meanwhile. Once the backup has begun, it waits for up to ten minutes at a time while the cluster is
// unavailable or overloaded, or limits the user's rate.
//
// An error after the backup has begun is an *IncompleteError. What it leaves in the repository does not count as a
// backup.
func Create(ctx context.Context, db *client.DB, r *Repository, o CreateOptions) (_ Info, err error) {
	defer rawclient.Of(db).Audit(ctx, "backup", r.name, o.Keyspaces...)(&err)
	return create(ctx, db, r, o, usual)
}

func create(ctx context.Context, db *client.DB, r *Repository, o CreateOptions, p pace) (Info, error) {
	if o.BytesPerSecond < 0 {
		return Info{}, fmt.Errorf("backup: BytesPerSecond %d is negative", o.BytesPerSecond)
	}
	c := &creator{db: db, repo: r, process: randomName(), pace: p, noJobs: o.NoJobs, limit: rate.NewLimiter(rate.Inf, 0)}
	c.patience = patience{longest: p.wait, notes: notes{to: o.Note}}
	if o.BytesPerSecond > 0 {
		c.limit = rate.NewLimiter(rate.Limit(o.BytesPerSecond), pageBytes+keys.MaxKeyLen+keys.MaxValueLen)
		c.packing = rate.NewLimiter(packingRate*rate.Limit(o.BytesPerSecond), packedAtOnce)
	}
	if err := c.begin(ctx, o); err != nil {
		return Info{}, err
	}
	c.counter = newCounter(o.Progress, c.plan.size())
	m, err := c.run(ctx)
	if err != nil {
		failed := &IncompleteError{ID: c.place.id, Resumable: resumable(err), Cause: err}
		if errors.As(err, new(*client.DeniedError)) && o.Resume == "" && c.counter.done.Load() == 0 {
			failed.Resumable = false // there is nothing to keep, and each refused attempt would leave a hold
		}
		if !failed.Resumable {
			c.release()
		}
		return c.plan.info(), failed
	}
	c.release()
	return m.info(), nil
}

// release ends the hold. If that fails, the hold ends by itself.
func (c *creator) release() { _ = c.snapshot.Close() }

// IncompleteError says that a backup has begun and is not complete.
type IncompleteError struct {
	ID        string
	Resumable bool // CreateOptions.Resume can continue it, for about an hour
	Cause     error
}

func (e *IncompleteError) Error() string {
	return fmt.Sprintf("backup %s is incomplete: %v", e.ID, e.Cause)
}
func (e *IncompleteError) Unwrap() error { return e.Cause }

// creator makes one backup.
type creator struct {
	*counter
	pace
	db         *client.DB
	repo       *Repository
	process    string        // a random name of this process, which is in the names of its files (rule O3)
	limit      *rate.Limiter // of bytes that are read
	packing    *rate.Limiter // of bytes that are compressed; nil: no limit
	snapshot   *client.Snapshot
	clock      expiry.Clock
	patience   patience
	noJobs     bool
	restricted bool // the user does not administer the cluster
	plan       *plan
	place      place
	files      [][]file // of each part that is complete; nil for others
	pending    *pendingWork
	version    uint32 // of the cluster
}

// packingRate is how much faster than they are read records may be compressed. A file is compressed while the next one of
// its part is read, so at the same rate it could be late.
const packingRate = 2

func randomName() string { return fmt.Sprintf("%08x", rand.Uint32()) }

// begin checks that a backup can be made, and takes a snapshot for it.
func (c *creator) begin(ctx context.Context, o CreateOptions) error {
	if !o.Init || o.Resume != "" {
		if err := c.repo.checkWritable(ctx); err != nil {
			return err
		}
	}
	status, err := c.db.Status(ctx)
	if err != nil {
		return err
	}
	if err := c.enoughRoom(ctx, status); err != nil {
		return err
	}
	c.version = status.Upgrade.Version
	if c.restricted, err = restricted(ctx, c.db); err != nil {
		return err
	}
	if o.Users && c.restricted {
		return &client.DeniedError{Reason: "only an administrator of the cluster can back up the users"}
	}
	if o.Resume != "" {
		return c.resume(ctx, status.ClusterID, o)
	}
	c.plan = &plan{Cluster: status.ClusterID, selection: selection{nameSet(o.Keyspaces), nameSet(o.Exclude)}, FullEvery: o.fullEvery}
	if c.plan.Selected != nil && c.plan.Excluded != nil {
		return errSelectedAndExcluded
	}
	if err := c.takeAt(ctx, o.At); err != nil {
		return err
	}
	if o.Init {
		err = c.repo.init(ctx)
	}
	if err == nil {
		err = c.write(ctx)
	}
	if err != nil {
		c.release()
		return err
	}
	if c.first > 0 {
		_ = c.snapshot.Renew(ctx, c.hold) // if that fails, watch does it in time
	}
	return nil
}

var errSelectedAndExcluded = errors.New("a backup of selected keyspaces already excludes all others")

// nameSet returns names in order, each once.
func nameSet(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }

// write divides the keyspaces, and writes the plan.
func (c *creator) write(ctx context.Context) error {
	if err := c.divide(ctx); err != nil {
		return err
	}
	at := c.snapshot.Timestamp()
	c.plan.Timestamp = uint64(at)
	c.plan.Backup = newID(at.Time())
	c.plan.Hold = c.snapshot.HoldID()
	c.place = place{c.plan.Cluster, c.plan.Backup}
	c.files = make([][]file, len(c.plan.Parts))
	return c.repo.write(ctx, planFile, c.place.file(planName), c.plan)
}

// divide makes a part of each range. A split that happens meanwhile changes nothing: each part ends where the next
// begins, whatever ranges its records are in when they are read.
func (c *creator) divide(ctx context.Context) error {
	ranges, err := c.ranges(ctx)
	if err != nil {
		return err
	}
	parts := make(map[string][]part)
	for _, r := range ranges {
		parts[r.Keyspace] = append(parts[r.Keyspace], part{Start: r.Start, Bytes: r.Bytes})
	}
	for _, k := range c.plan.Keyspaces {
		// The ranges that a node knows can have gaps and overlaps. A keyspace that was dropped has none, and complete
		// decides what that means for the backup.
		own := append(parts[k.Name], part{})
		slices.SortStableFunc(own, func(a, b part) int { return bytes.Compare(a.Start, b.Start) })
		for _, p := range slices.CompactFunc(own, func(a, b part) bool { return bytes.Equal(a.Start, b.Start) }) {
			p.Keyspace = k.ID
			c.plan.Parts = append(c.plan.Parts, p)
		}
	}
	c.plan.index()
	return nil
}

// ranges lists the ranges of the backup's keyspaces, and possibly others.
func (c *creator) ranges(ctx context.Context) ([]client.RangeInfo, error) {
	if len(c.plan.Keyspaces) > fewKeyspaces {
		return c.db.Ranges(ctx)
	}
	lists := make([][]client.RangeInfo, len(c.plan.Keyspaces))
	err := parallel.Each(ctx, len(lists), func(ctx context.Context, i int) (err error) {
		if lists[i], err = c.db.Keyspace(c.plan.Keyspaces[i].Name).Ranges(ctx); errors.As(err, new(*client.KeyspaceNotFoundError)) {
			return nil
		}
		return err
	})
	return slices.Concat(lists...), err
}

// run reads all parts and completes the backup.
func (c *creator) run(ctx context.Context) (*manifest, error) {
	working, stop := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() { c.watch(working, stop) })
	m, err := c.save(working)
	if cause := context.Cause(working); err != nil && cause != nil {
		err = cause // the reason why the work was stopped, not what that caused
	}
	stop(nil)
	watcher.Wait()
	return m, err
}

func (c *creator) save(ctx context.Context) (*manifest, error) {
	if err := c.writePending(ctx); err != nil {
		return nil, err
	}
	small, large := make(chan int, len(c.plan.Parts)), make(chan int, len(c.plan.Parts))
	for i, p := range c.plan.Parts {
		switch {
		case c.files[i] != nil:
			c.advance(int64(p.Bytes))
		case p.Bytes <= pageBytes && c.limit.Limit() == rate.Inf:
			small <- i
		default:
			large <- i
		}
	}
	close(small)
	close(large)
	grown := make(chan struct{}, atOnce)
	err := parallel.Each(ctx, min(len(small), smallAtOnce), func(ctx context.Context, _ int) error {
		return c.saveParts(ctx, small, func() *partWriter { return &partWriter{creator: c, room: grown} })
	})
	if err == nil {
		err = parallel.Each(ctx, min(len(large), atOnce), func(ctx context.Context, _ int) error {
			w := &partWriter{creator: c, records: make([]byte, 0, fullFile)} // its buffers serve one part after another
			return c.saveParts(ctx, large, func() *partWriter { return w })
		})
	}
	if err != nil {
		return nil, err
	}
	return c.complete(ctx)
}

func (c *creator) saveParts(ctx context.Context, next <-chan int, writer func() *partWriter) error {
	for i := range next {
		files, err := writer().save(ctx, i)
		if err != nil {
			return err
		}
		c.files[i] = files
	}
	return nil
}

// complete writes the manifest.
func (c *creator) complete(ctx context.Context) (m *manifest, err error) {
	err = c.patience.do(ctx, func() (advanced bool, err error) {
		m, err = c.newManifest(ctx)
		return false, err
	})
	if err == nil {
		m, err = c.publish(ctx, m)
	}
	if err != nil {
		return nil, err
	}
	return m, c.stillThere(ctx)
}

// newManifest adds the cluster's functions, jobs and users to the parts that were saved.
func (c *creator) newManifest(ctx context.Context) (*manifest, error) {
	functions, omitted, err := c.functions(ctx)
	if err != nil {
		return nil, err
	}
	var jobs *savedJobs
	if !c.noJobs {
		if jobs, err = c.jobs(ctx); err != nil {
			return nil, fmt.Errorf("reading jobs and tasks, which --no-jobs (CreateOptions.NoJobs) leaves out: %w", err)
		}
		if c.restricted && c.pending == nil {
			omitted = append(omitted, Omission{Kind: "jobs", Reason: "any triggers, schedules, windows, sinks and tasks that the backup's user may not manage"},
				Omission{Kind: "messages", Reason: "only an administrator of the cluster can back up those that are undelivered" + feedread.OrOwnApps})
		}
	}
	dropped, err := c.dropped(ctx)
	if err != nil {
		return nil, err
	}
	m := &manifest{plan: *c.plan, Functions: functions, Jobs: jobs, Omitted: omitted, Pending: c.pending}
	if m.access, err = readAccess(ctx, c.db, c.restricted); err != nil {
		return nil, err
	}
	for _, name := range c.plan.UnfinishedNames {
		m.Omitted = append(m.Omitted, Omission{Kind: "records", Keyspace: name, Reason: "it is being restored or loaded; rename it"})
	}
	m.Keyspaces, m.Parts = nil, nil
	for _, k := range c.plan.Keyspaces {
		if dropped[k.ID] {
			m.Dropped = append(m.Dropped, k.Name)
			if m.byFollower() {
				m.Omitted = append(m.Omitted, Omission{Kind: "records", Keyspace: k.Name, Reason: "it was dropped or replaced during the full backup"})
			}
		} else {
			m.Keyspaces = append(m.Keyspaces, k)
		}
	}
	for i, p := range c.plan.Parts {
		if dropped[p.Keyspace] {
			continue
		}
		if p.Files = c.files[i]; p.Files == nil {
			return nil, fmt.Errorf("keyspace %q seemed to be dropped while it was read, but exists", c.plan.keyspace(i).Name)
		}
		m.Parts = append(m.Parts, p)
	}
	return m, nil
}

// publish writes the manifest, and returns the one that counts, which is the first one.
//
// Rule O3: Backup files are never overwritten.
// File names include a random ID of the writing process. The manifest is written only if none exists.
//
// Without it: a paused process continues after another has resumed its backup. It overwrites a file that the other's
// manifest describes, or replaces the manifest with one that lacks a keyspace.
//
// Tests: TestPausedProcessWakesUp.
func (c *creator) publish(ctx context.Context, m *manifest) (*manifest, error) {
	err := c.repo.writeBy(ctx, c.repo.files.PutNew, manifestFile, c.place.file(manifestName), m)
	if errors.Is(err, fs.ErrExist) {
		return c.repo.manifest(ctx, c.place)
	}
	return m, err
}

// stillThere checks that the backup was not deleted while it was made. Deleting one begins with its plan, so one that has
// a plan after its manifest was written is complete.
func (c *creator) stillThere(ctx context.Context) error {
	names, err := c.repo.files.List(ctx, c.place.folder())
	if err != nil {
		return c.repo.unreachable(err)
	}
	if !isComplete(names) {
		return errDeleted
	}
	return nil
}

var errDeleted = errors.New("it was deleted while it was being created")
