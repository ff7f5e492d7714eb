package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

// RestoreOptions configure Restore. By default it restores all that a backup has, under the old names.
type RestoreOptions struct {
	// At is the moment to restore, which a continuous backup must cover. 0: that of the backup with the given id, or else
	// Newest. A moment that the repository lacks is a *NotRestorableError.
	At client.Timestamp
	// Keyspaces are the names, in the backup, of the keyspaces to restore. Empty: all, and the functions too.
	// The keyspace with the records of a protected table stands for that with its indexes too, here and in As.
	Keyspaces []string
	// Exclude names keyspaces to leave out of a restore of all. Either half of a protected table stands for both.
	Exclude []string
	// As maps the names of keyspaces in the backup to new names.
	As map[string]string
	// Replace drops existing keyspaces of the same names when the restore completes. Otherwise a name that is taken is
	// an error, before anything is written. The cluster's keyspace "default" is replaced without this as long as it has
	// no records. Don't write to it while the restore runs.
	Replace bool
	// NoJobs leaves out the triggers, schedules, window jobs, tasks and undelivered messages.
	NoJobs bool
	// NoRules ignores the placement rules in the backup. Otherwise strict rules that the cluster can't keep are an error, and
	// others are left out. A replaced keyspace passes on its rules if they are strict, or if the backup provides none.
	NoRules bool
	// ResumeJobs resumes the jobs that were running, if they can continue exactly and with the same code. PauseJobs leaves
	// all paused, as a drill needs. A restore with jobs needs one of these or NoJobs, or else returns ErrJobsNeedChoice.
	ResumeJobs, PauseJobs bool
	// Users creates the users of another cluster's backup also in a restore of selected keyspaces, and in a cluster that
	// does not know which users it has removed. Grants keep the names of their keyspaces, whatever As says.
	Users bool
	// WidenAccess allows a restore that would otherwise return ErrWidensAccess.
	WidenAccess bool
	// Progress, if not nil, is called while records are written. It counts bytes of keys and values. Checked is called in
	// the same way while they are read back. Before both, Sorted counts the segments of a continuous backup.
	Progress, Checked, Sorted Progress
}

// Restored says what Restore has done.
type Restored struct {
	Backup    Info
	At        client.Timestamp // of the data; above that of Backup if a continuous backup has added changes
	Keyspaces []RestoredKeyspace
	Functions []string // that were registered
	Jobs      []RestoredJob
	Omitted   []Omission       // jobs and tasks of the keyspaces that were not restored, and what else was left out
	Users     []string         // that were created
	Pending   []client.StoreID // that have not confirmed the users yet
}

// RestoredKeyspace describes a keyspace that was restored.
type RestoredKeyspace struct {
	Name    string // the new one
	From    string // the name in the backup
	Records int64
	Bytes   int64 // of keys and values
	Expired int64 // records that had expired since the backup. They are left out

	Tasks    int64 // that were waiting or dead
	Messages int64 // to the keyspace that had not been delivered
	Paused   bool  // it is the copy of an app, whose queues and schedules wait for "locus app resume"
}

// Restore writes the keyspaces of a backup to the original cluster or another one. An empty id selects the last
// complete backup with the keyspaces up to o.At, made from this cluster or else from the repository's only cluster. The
// changes from there to o.At are read, checked and sorted first, in the directory for temporary files.
//
// Each keyspace is filled under a name that begins with Unfinished. When all of them are complete, and were read back and
// compared, they get names that begin with Unnamed, and then their own, all in one step. If Restore fails before that,
// it drops them. If the process dies, they stay: drop those that are Unfinished with DB.DropKeyspace.
//
// A keyspace "default" without records or pending work is left out unless the options name it, because each cluster has one.
// The distributed locks in the backup are left out too, and a keyspace that is replaced passes on its own.
// It also passes on its protection and its quota. Otherwise a keyspace gets the quota that it had in the backup, even if its
// data exceeds that.
// Functions are registered unless the cluster has one of the same name.
//
// Tasks and undelivered messages continue as soon as their keyspace has its name, and the tasks' tickets stay valid. A keyspace
// that gets a new name by RestoreOptions.As has neither.
//
// An app always gets the code that it had. Under a new name, it gets functions, jobs, tasks and messages of its own. Its
// queues and schedules are then paused, and its triggers continue.
//
// A restore of all keyspaces of another cluster creates the users that this cluster has never had, without their tokens.
// It changes no other user, and opens no data that was closed: see ErrWidensAccess.
//
// Finally the triggers, schedules and window jobs of the keyspaces are created, paused (see RestoredJob.Continues). Each
// replaces a job with its id whose keyspace is gone. If any other job has the id, "." and the keyspace's name are appended.
func Restore(ctx context.Context, db *client.DB, r *Repository, id string, o RestoreOptions) (_ Restored, err error) {
	if lists.Count([]bool{o.ResumeJobs, o.PauseJobs, o.NoJobs}, func(set bool) bool { return set }) > 1 {
		return Restored{}, errors.New("--resume-jobs, --pause-jobs and --no-jobs (see RestoreOptions) can't be combined")
	}
	s := &restorer{db: db, o: o}
	if err := s.prepare(ctx, r, id); err != nil {
		return Restored{}, err
	}
	defer s.Close()
	names := lists.Map(s.targets, func(t *target) string { return t.name })
	defer rawclient.Of(db).Audit(ctx, "restore", s.place.id+" from "+r.name, names...)(&err)
	err = s.fill(ctx)
	if err == nil {
		err = s.markBeginnings(ctx)
	}
	if err == nil && len(o.Keyspaces) == 0 {
		err = s.register(ctx)
	}
	for i := 0; i < len(s.targets) && err == nil; i++ {
		err = s.targets[i].named(s.prepareApp(ctx, s.targets[i]))
	}
	if err == nil {
		err = s.restoreTasks(ctx)
	}
	if err == nil {
		err = s.checkAccess(ctx) // the grants may have changed while the records were written
	}
	if err == nil {
		err = s.markComplete(ctx)
	}

	// Tasks run as soon as their keyspace has its name, and need their owners. But new users must not see replaced data.
	if err == nil && !o.Replace {
		err = s.restoreUsers(ctx)
	}
	if err != nil {
		return s.done, s.abandon(ctx, err)
	}
	err = s.rename(ctx)
	if err == nil && o.Replace {
		err = s.restoreUsers(ctx)
	}
	return s.done, errors.Join(err, s.activateApps(ctx), s.restoreJobs(ctx), s.resumeJobs(ctx))
}

// prepare finds and sorts what is to be restored, and checks all that can be checked before anything is written.
func (s *restorer) prepare(ctx context.Context, r *Repository, id string) error {
	status, err := s.db.Status(ctx)
	if err != nil {
		return err
	}
	s.version = status.Upgrade.Version
	if denied, err := restricted(ctx, s.db); err != nil || denied {
		return cmp.Or[error](err, &client.DeniedError{Reason: "only an administrator of the cluster can restore a backup"})
	}
	o := MomentOptions{At: s.o.At, Keyspaces: s.o.Keyspaces, Cluster: status.ClusterID, Backup: id, exclude: s.o.Exclude}
	if s.Moment, err = r.locate(ctx, o); err != nil {
		return err
	}
	if err := s.exclude(); err != nil {
		return err
	}
	s.ownCluster = s.place.cluster == status.ClusterID
	if err := s.readUsers(ctx); err != nil {
		return err
	}
	check := func() error {
		s.targets = nil
		s.done.Omitted = nil
		return cmp.Or(s.choose(ctx), s.checkAccess(ctx), s.checkJobChoice())
	}
	if err := check(); err != nil {
		return err
	}
	if err := s.load(ctx, func(k keyspace) bool { return s.wanted(k.Name) }, s.o.Sorted); err != nil {
		return err
	}
	if s.index != nil { // only the index shows whether "default" is in use
		if err := check(); err != nil {
			s.Close()
			return err
		}
	}
	s.done.Backup = s.base
	s.done.At = s.at
	s.done.Omitted = slices.Concat(s.manifest.Omitted, s.done.Omitted)
	return nil
}

// The cluster versions from which jobs and merge policies, and quotas, can be restored.
const jobsAndMerges, quotas = 9, 13

// restorer is one restore.
type restorer struct {
	*Moment
	db      *client.DB
	o       RestoreOptions
	version uint32 // of the cluster
	targets []*target
	users   []client.User // of the backup
	done    Restored
	// ownCluster says that the backup was made of this cluster.
	ownCluster bool
	// resumable has the indexes of those done.Jobs that are to be resumed.
	resumable []int
}

// target is a keyspace that is being restored.
type target struct {
	keyspace // as it was
	parts    []part
	quota    uint64 // that it gets
	name     string // the new name
	replaces uint32 // id of the keyspace that has the name; 0: none
	filling  string // the name until the keyspace is complete
	complete string // the name from then on, once it may have it; empty before
	result   RestoredKeyspace
	// beginning is the timestamp above which its triggers and window jobs read its changes.
	beginning client.Timestamp
	app       bool
	code      *function // the app's module; nil if the backup lacks it
}

// register registers the functions that the cluster lacks, except those of apps.
func (s *restorer) register(ctx context.Context) error {
	existing, err := s.db.Functions(ctx)
	if err != nil {
		return err
	}
	for _, f := range s.manifest.Functions {
		if strings.Contains(f.Name, ":") || slices.ContainsFunc(existing, func(other client.FunctionInfo) bool { return other.Name == f.Name }) {
			continue
		}
		module, err := s.repo.module(ctx, s.place, f)
		if err != nil {
			return err
		}
		if _, err := s.db.RegisterFunction(ctx, f.Name, module); err != nil {
			return fmt.Errorf("function %q: %w", f.Name, err)
		}
		s.done.Functions = append(s.done.Functions, f.Name)
	}
	return nil
}

// markComplete renames the keyspaces from Unfinished to Unnamed. Until then nobody can give them any other name (rule O8),
// because nothing else tells a keyspace that is half full from a complete one.
func (s *restorer) markComplete(ctx context.Context) error {
	return eachBySize(ctx, s.targets, 1, noSize, func(t *target) error {
		t.complete = keys.RestoredName(t.filling)
		err := s.db.RenameKeyspace(ctx, t.filling, t.complete, client.RenameOptions{})
		if exists := (*client.KeyspaceExistsError)(nil); errors.As(err, &exists) {
			t.complete = "" // that keyspace is another restore's
		}
		return t.named(err)
	})
}

func noSize(*target) int64 { return 0 }

// rename gives the keyspaces their names.
//
// Rule O8: A restored keyspace gets its final name last.
// A restore fills a keyspace named "restoring-…". After writing and verifying all records, it renames the keyspace to
// "restored-…" and then to its final name. The placement driver allows no other renames (placement/rename.go).
//
// Without it: clients see half of their orders and recreate the rest, which the restore then overwrites. Or "orders" is
// renamed to "orders-old", and running programs keep writing to it because they have cached its ID.
//
// Tests: TestFailedRestore, TestReadBack, TestHalfRestoredKeepsItsName; in cmd/locus/internal/e2e, TestKilledRestore.
func (s *restorer) rename(ctx context.Context) (failed error) {
	fail := func(t *target, err error) {
		if s.o.Replace && errors.As(err, new(*client.KeyspaceExistsError)) {
			err = fmt.Errorf("another restore or program has taken the name meanwhile: %w", err)
		}
		failed = errors.Join(failed, &UnnamedError{Keyspace: t.complete, Name: t.name, Cause: err})
	}
	var ready []*target
	for _, t := range s.targets {
		free, err := s.isFree(ctx, t) // clients may have written to "default" since the restore began
		if err == nil && !free {
			err = &client.KeyspaceExistsError{Name: t.name}
		}
		if err != nil {
			fail(t, err)
			continue
		}
		ready = append(ready, t)
	}
	together := s.renameTogether(ctx, ready)
	if together == nil {
		return failed
	}
	// Halves name those that can be named, and show which cannot, in few steps. There may also have been too many.
	var inHalves func(some [][]*target, err error)
	inHalves = func(some [][]*target, err error) {
		switch {
		case err == nil:
		case len(some) == 1:
			for _, t := range some[0] {
				fail(t, err)
			}
		case len(some) > 1:
			for half := range slices.Chunk(some, (len(some)+1)/2) {
				inHalves(half, s.renameTogether(ctx, slices.Concat(half...)))
			}
		}
	}
	inHalves(units(ready), together)
	if failed == nil && slices.ContainsFunc(ready, func(t *target) bool { return t.replaces != 0 }) {
		s.done.Omitted = append(s.done.Omitted, Omission{Kind: "atomicity", Reason: fmt.Sprintf(
			"the keyspaces were replaced in several steps, so check data that running programs keep in several, such as tables: %v", together)})
	}
	return failed
}

// renameTogether gives keyspaces their names in one step.
//
// Rule O18: The keyspaces of a restore get their names together.
// The placement driver renames them in one write. Until all nodes know of it, the new keyspaces take part in no
// transaction with another keyspace.
//
// Without it: a program inserts into a table while it is restored. The record goes to the restored keyspace, and its
// index entry to the old one, which is dropped a moment later.
//
// Also enforced in placement/rename.go, server/internal/dispatch/transact.go and server/internal/ranges/naming/guard.go.
//
// Tests: TestRenameTogether, TestTransactionsWaitForARename, TestO18ReadsWaitForARename, TestTable.
func (s *restorer) renameTogether(ctx context.Context, targets []*target) error {
	if len(targets) > keys.MaxRenames { // the cluster would say so only after it has paused all locks
		return &client.LimitError{What: "keyspaces that are renamed together", Limit: keys.MaxRenames, Got: int64(len(targets))}
	}
	var renames []client.Rename
	for _, t := range targets {
		renames = append(renames, client.Rename{From: t.complete, To: t.name, Options: client.RenameOptions{Replace: t.replaces}})
	}
	replaced, err := s.db.ReplaceKeyspaces(ctx, renames...)
	if err != nil {
		return err
	}
	for i, t := range targets {
		s.done.Keyspaces = append(s.done.Keyspaces, t.result)
		if lost := replaced[i].LocksLost; lost != nil {
			s.done.Omitted = append(s.done.Omitted, Omission{Kind: "locks", Keyspace: t.Name, Reason: lost.Error()})
		}
	}
	return nil
}

// UnnamedError says that a keyspace was restored but could not be renamed. DB.RenameKeyspace finishes the restore.
type UnnamedError struct {
	Keyspace string // its present name, which begins with Unnamed
	Name     string // the intended name
	Cause    error
}

func (e *UnnamedError) Error() string {
	return fmt.Sprintf("keyspace %s is restored, and complete as %s, but could not be renamed: %v; locus keyspace rename %[2]s %[1]s --replace "+
		"gives it the name, and locus keyspace drop %[2]s removes it", e.Name, e.Keyspace, e.Cause)
}

func (e *UnnamedError) Unwrap() error { return e.Cause }

// dropTime bounds the attempt to drop smallAtOnce keyspaces of a restore that has failed.
const dropTime = 30 * time.Second

// abandon drops the keyspaces that a failed restore has filled, and returns its error with the names of those that remain.
func (s *restorer) abandon(ctx context.Context, cause error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), dropTime*time.Duration(1+len(s.targets)/smallAtOnce))
	defer cancel()
	var mu sync.Mutex
	_ = eachBySize(context.WithoutCancel(ctx), s.targets, 1, noSize, func(t *target) error { // cause has the errors
		for _, name := range []string{t.filling, t.complete} { // in this order, because a late rename may still take effect
			if name == "" {
				continue
			}
			missing := (*client.KeyspaceNotFoundError)(nil)
			if err := s.db.DropKeyspace(ctx, name); err != nil && !errors.As(err, &missing) {
				mu.Lock()
				cause = fmt.Errorf("%w (keyspace %s is left over: drop it)", cause, name)
				mu.Unlock()
			}
		}
		return nil
	})
	return cause
}
