package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/protocol/version"
)

// FollowOptions configure Follow. The zero value follows all keyspaces, and deletes nothing.
type FollowOptions struct {
	// These are as in CreateOptions. But Init accepts a repository that exists, so that a service can be restarted with it,
	// and BytesPerSecond limits only the full backups.
	Keyspaces, Exclude  []string
	Init, NoJobs, Users bool
	BytesPerSecond      int64
	// Interval is the time between two segments, and so about how much is lost with the cluster. Each segment takes a file,
	// and a Raft entry in each idle range. Default 5 s.
	Interval time.Duration
	// FullEvery is the time between two full backups. A restore reads all changes since the last one. Default 24 h.
	FullEvery time.Duration
	// Keep is how many full backups stay, together with the changes since the oldest of them. 0: all.
	Keep int
	// Hold limits how long the cluster keeps its changes after the last segment, to at most 24 h. If Follow does not
	// continue in that time, the log has a gap. 0: only the nodes' budget for unread changes limits it.
	Hold time.Duration
	// Once makes Follow return when the log has reached the present, after a full backup if one is due.
	Once bool
	// Note, if not nil, gets log messages about full backups, gaps and failures. Calls don't overlap.
	Note func(text string)
}

const longestHold = 24 * time.Hour

// Validate returns an error that names a wrong option.
func (o FollowOptions) Validate() error {
	switch hold := cmp.Or(o.Hold, longestHold); {
	case len(o.Keyspaces) > 0 && len(o.Exclude) > 0:
		return errSelectedAndExcluded
	case o.BytesPerSecond < 0 || o.Keep < 0 || o.Interval < 0 || o.FullEvery < 0:
		return errors.New("the rate, the interval, the time between full backups and their number can't be negative")
	case hold < time.Minute || hold > longestHold:
		return fmt.Errorf("--hold (FollowOptions.Hold) is %v, and must be between 1m and 24h", o.Hold)
	case o.Interval > hold/2:
		return fmt.Errorf("an interval of %v needs a --hold (FollowOptions.Hold) of at least twice that", o.Interval)
	}
	return nil
}

// Follow backs up a cluster continuously, so that Restore can bring back any moment. It writes the changes to the
// repository every few seconds, and takes full backups on a schedule. It needs cluster version 15.
//
// Follow keeps its state in the repository. It may be killed at any time, and several may run at once. It outlasts outages
// of the cluster and of the repository, which it reports to Note, and returns when ctx ends or the cluster refuses its
// user. With Once, every failure is returned.
func Follow(ctx context.Context, db *client.DB, r *Repository, o FollowOptions) (err error) {
	if err := o.Validate(); err != nil {
		return err
	}
	defer rawclient.Of(db).Audit(ctx, "continuous_backup", r.name, o.Keyspaces...)(&err)
	o.Interval = cmp.Or(o.Interval, 5*time.Second)
	o.FullEvery = cmp.Or(o.FullEvery, 24*time.Hour)
	f := &follower{db: db, o: o, selection: selection{nameSet(o.Keyspaces), nameSet(o.Exclude)}, notes: &notes{to: o.Note}}
	if err := f.begin(ctx, r); err != nil {
		return err
	}
	fulls := &fullBackups{db: db, log: f.log, selection: f.selection, o: o, notes: f.notes}
	defer fulls.stop()
	for announced := o.Once; ; {
		began, idle := time.Now(), !fulls.running()
		wrote, err := f.round(ctx)
		if err == nil && wrote {
			err = f.settle(ctx, fulls)
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil && (o.Once || hopeless(err)):
			return err
		case err != nil:
			f.failing = true
			f.notes.seldom("the continuous backup is failing, and keeps trying: ", err)
		case o.Once && idle && !fulls.running():
			return nil
		case f.failing && wrote:
			f.failing = false
			f.notes.tell("the continuous backup works again, and has reached " + timeOf(f.last.name.end.at))
		case wrote && !announced:
			announced = true
			f.notes.tell("this process writes the continuous backup, and has reached " + timeOf(f.last.name.end.at))
		}
		wait := o.Interval - time.Since(began)
		if err == nil && !wrote {
			wait = o.Interval / 4
		}
		fulls.sleep(ctx, wait)
	}
}

// follower is one call of Follow.
type follower struct {
	selection
	db         *client.DB
	log        changeLog
	o          FollowOptions
	notes      *notes
	restricted bool // the user does not administer the cluster
	failing    bool // the last round has failed

	last        *segment     // the newest one, as far as the follower knows; nil: the next one begins a chain
	definitions *definitions // of last
	own         segmentName  // the last that this follower has written
	entries     []byte       // a buffer for rounds
}

// begin checks what waiting would not cure.
func (f *follower) begin(ctx context.Context, r *Repository) error {
	err := r.checkWritable(ctx)
	absent := errors.As(err, new(*NoRepositoryError))
	if err != nil && (!absent || !f.o.Init) {
		return err
	}
	status, err := f.db.Status(ctx)
	if err != nil {
		return err
	}
	if v := status.Upgrade.Version; v < uint32(version.Restores) {
		return fmt.Errorf("a continuous backup needs cluster version %d, and the cluster is at version %d: see locus upgrade", version.Restores, v)
	}
	if f.restricted, err = restricted(ctx, f.db); err != nil {
		return err
	}
	f.log = r.log(status.ClusterID, f.selection)
	if _, err := f.chooseNow(ctx, f.db, true); err != nil || !absent {
		return err
	}
	if err = r.init(ctx); err != nil && r.checkWritable(ctx) == nil {
		return nil // another follower was faster
	}
	return err
}

// hopeless reports whether an error stays until somebody restarts the follower with other arguments.
func hopeless(err error) bool {
	return errors.As(err, new(*client.DeniedError)) || errors.As(err, new(*client.AuthenticationError)) ||
		errors.As(err, new(*client.ClusterReplacedError)) ||
		errors.Is(err, errOtherKey) || errors.Is(err, errSealed) || errors.Is(err, errUnsealed)
}

// settle follows a segment. It tells the cluster how far the log is, and starts a full backup if one is due.
func (f *follower) settle(ctx context.Context, fulls *fullBackups) error {
	based, err := fulls.check(ctx, f.last)
	p := client.BackupPosition{From: f.last.name.end.at}
	if based {
		p.Restorable = p.From
	}
	return errors.Join(err, f.advance(ctx, p))
}

// advance makes the cluster keep the changes that the log lacks.
func (f *follower) advance(ctx context.Context, p client.BackupPosition) error {
	if p.Name = f.log.repo.name; !strings.Contains(p.Name, "://") {
		p.Name, _ = filepath.Abs(p.Name) // it fails only without a working directory, and then so does the repository
	}
	p.Name = strings.TrimSuffix(p.Name, "/")
	if f.Selected != nil {
		p.Name += " -k " + strings.Join(f.Selected, ",")
	} else if f.Excluded != nil {
		p.Name += " --exclude " + strings.Join(f.Excluded, ",")
	}
	if longest := 200; len(p.Name) > longest {
		p.Name = strings.ToValidUTF8(p.Name[:longest], "") + "… " + f.log.name
	}
	return f.db.AdvanceBackup(ctx, p, f.o.Hold)
}

// keepHolding renews the position while a long round reads from it, and returns the function that ends that. After a round
// has failed it renews nothing, so that a follower that can't write does not fill the cluster's disks.
func (f *follower) keepHolding(ctx context.Context, from client.Timestamp) (stop func()) {
	if f.failing {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for retry.Sleep(ctx, min(cmp.Or(f.o.Hold, longestHold)/4, 30*time.Second)) == nil {
			_ = f.advance(ctx, client.BackupPosition{From: from}) // if the hold ends, the round reports it
		}
	}()
	return func() { cancel(); <-done }
}
