package appclient

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/structures/appdef"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// migrationKeys is the prefix of the migrations' records. Each is followed by the packed name.
const migrationKeys = appfmt.Deploys + "\x19\x03"

// The states of a migration.
const (
	MigrationPending = "pending"
	MigrationRunning = "running"
	MigrationPaused  = "paused"
	MigrationDone    = "done"
	// MigrationWaiting means that something holds the migration up, such as a full disk. It goes on by itself.
	MigrationWaiting = "waiting"
	// MigrationLost means that the migration has begun, but that no job knows which rows it has visited.
	MigrationLost = "lost"
)

// Migration is the state of a migration.
type Migration struct {
	Name  string `json:"name"`
	Table string `json:"table"`
	State string `json:"state"`
	// Visited counts keys. Between the rows of a partitioned table, they include those of indexes and other tables.
	Visited uint64 `json:"visited"`
	Changed uint64 `json:"changed"`         // the rows for which the migration has written something
	Row     string `json:"row,omitempty"`   // the primary key of the row at which it has failed
	Error   string `json:"error,omitempty"` // why it has failed
	// WaitsFor is the reason for the state MigrationWaiting.
	WaitsFor string `json:"waits_for,omitempty"`

	record  migrationRecord
	version uint32 // of the function that its job calls
}

// migrationRecord is what the app's keyspace knows about a migration. The job visits each row exactly once, and the
// record ensures that there is only one job. It names the job before that is created, and notes the creation afterwards.
// So a repeated deploy creates the same job, and can tell a job that has vanished from one that never existed.
type migrationRecord struct {
	Table     string `json:"table"`
	Colocated bool   `json:"colocated,omitempty"` // the layout that the job's span assumes
	Job       string `json:"job,omitempty"`
	Started   bool   `json:"started,omitempty"`
	Done      bool   `json:"done,omitempty"`
	Visited   uint64 `json:"visited,omitempty"`
	Changed   uint64 `json:"changed,omitempty"`
}

// Migrations returns the migrations that an app has begun, by name, followed by the others that its code declares.
func Migrations(ctx context.Context, db *client.DB, app string) ([]Migration, error) {
	r, err := Read(ctx, db, app)
	if err != nil {
		return nil, err
	}

	var all []Migration
	ks := db.Keyspace(app)
	for item, err := range ks.Scan(ctx, ks.Prefix([]byte(migrationKeys))) {
		if err != nil {
			return nil, err
		}
		m, err := readMigration(ctx, db, app, item)
		if err != nil {
			return nil, err
		}
		all = append(all, m)
	}

	if code, err := appdef.Parse(r.Definition); err == nil { // otherwise it comes from a later release
		for _, m := range code.Migrations {
			if findMigration(all, m.Name).State == "" {
				all = append(all, Migration{Name: m.Name, Table: m.Table, State: MigrationPending})
			}
		}
	}
	return all, nil
}

// findMigration returns the zero value if there is no migration with the name.
func findMigration(all []Migration, name string) Migration {
	if i := slices.IndexFunc(all, func(m Migration) bool { return m.Name == name }); i >= 0 {
		return all[i]
	}
	return Migration{}
}

// readMigration decodes a record, and asks its job for the rest.
func readMigration(ctx context.Context, db *client.DB, app string, item client.Item) (m Migration, _ error) {
	name, err := tuple.Unpack(item.Key[len(migrationKeys):])
	if err = cmp.Or(err, json.Unmarshal(item.Value, &m.record)); err != nil {
		return m, err
	}
	m.Name = fmt.Sprint(name...)
	m.Table = m.record.Table
	m.Visited, m.Changed = m.record.Visited, m.record.Changed
	if m.record.Done {
		m.State = MigrationDone
		return m, nil
	}

	j, err := db.Job(m.record.Job).Status(ctx)
	absent := errors.As(err, new(*client.JobNotFoundError))
	if err != nil && !absent {
		return m, err
	}

	// A restore or a rewind takes the rows back, and writes the record again, but the job keeps its progress.
	outdated := j.Keyspace != app || !j.Ended.IsZero() && item.Timestamp.Time().After(j.Ended)
	switch {
	case absent && !m.record.Started:
		m.State = MigrationPending
	case outdated:
		m.State = MigrationLost
	default:
		m.follow(app, j)
	}
	return m, nil
}

// Unfinished reports whether the migration has a job that can continue.
func (m *Migration) Unfinished() bool {
	return m.active() || m.State == MigrationPaused
}

// active reports whether the migration goes on by itself.
func (m *Migration) active() bool { return m.State == MigrationRunning || m.State == MigrationWaiting }

// follow takes the state of a migration from its job.
func (m *Migration) follow(app string, j client.JobStatus) {
	states := map[client.JobState]string{
		client.JobRunning: MigrationRunning, client.JobPaused: MigrationPaused, client.JobSucceeded: MigrationDone,
	}
	m.State = cmp.Or(states[j.State], MigrationLost)
	m.WaitsFor = ""
	if m.State == MigrationRunning && len(j.WaitsFor) > 0 {
		m.State, m.WaitsFor = MigrationWaiting, strings.Join(j.WaitsFor, "; ")
	}
	m.Visited, m.Changed = j.Visited, j.Changed
	m.version = j.Version

	if t, err := tables.Open(appfmt.Name(app, m.Table)); err == nil && j.Key != nil {
		m.Row = fmt.Sprint(tuple.Tuple(t.KeyAt(j.Key)))
	}
	if j.Err != nil {
		m.Error = strings.TrimPrefix(j.Err.Error(), "locus: ")
	}
}

// migrates reports whether the deploy is going to run a migration on a table.
func (d *deploy) migrates(table string) bool {
	return slices.ContainsFunc(d.code.Migrations, func(m appdef.Migration) bool {
		return m.Table == table && findMigration(d.migrations, m.Name).State != MigrationDone
	})
}

// planMigrations plans to stop the migrations that run other code, and to finish those that the code declares.
func (d *deploy) planMigrations() error {
	for _, m := range d.migrations {
		job := d.db.Job(m.record.Job)
		declared := d.code.Migrates(m.Name)
		current := declared && m.version == d.versionOf(*d.code.Function(m.Name)).Version
		if m.active() && !current {
			d.add(pausing, "pause migration "+m.Name, func(ctx context.Context) error {
				d.paused = append(d.paused, m.Name)
				return pauseUnlessEnded(ctx, job)
			})
		}

		if !declared && m.Unfinished() {
			d.unused("unfinished migration "+m.Name, job.Cancel)
		}
		if declared {
			d.planReturn(m)
		}
	}

	for _, declared := range d.code.Migrations {
		if err := d.planMigration(declared); err != nil {
			return fmt.Errorf("migration %q: %w", declared.Name, err)
		}
	}
	return nil
}

// runningMigrations says, after a separator, which migrations go on although the deploy is refused. It returns "" if
// there are none.
func (d *deploy) runningMigrations(separator string) (text string) {
	for _, m := range d.migrations {
		if m.active() && !slices.Contains(d.paused, m.Name) {
			text += separator + "migration " + m.Name + " is still running"
		}
	}
	return text
}

// pauseUnlessEnded pauses a job, which may end by itself at any time.
func pauseUnlessEnded(ctx context.Context, job *client.Job) error {
	err := job.Pause(ctx)
	if err == nil {
		return nil
	}
	if j, _ := job.Status(ctx); j.State == client.JobSucceeded {
		return nil
	}
	return err
}

func (d *deploy) planMigration(declared appdef.Migration) error {
	m := findMigration(d.migrations, declared.Name)
	has, exists := d.Tables[declared.Table]
	colocated := (has.Colocated || !exists) && d.code.Table(declared.Table).Partition == ""
	moved := m.Table != declared.Table || m.record.Colocated != colocated

	switch {
	case m.record.Done && m.Table != declared.Table:
		return fmt.Errorf("a migration with this name has run on %s; give this one a new name", m.Table)
	case m.record.Done:
		return nil
	case !exists && len(d.steps[migrating]) == 0: // otherwise an earlier migration may fill the table
		// This precedes the creation of the table, so that no later deploy migrates the rows that this code writes.
		d.add(skipping, "skip migration "+declared.Name+", because its table is new", func(ctx context.Context) error {
			return d.saveMigration(ctx, declared.Name, migrationRecord{Table: declared.Table, Done: true})
		})
		return nil
	case m.State == MigrationLost:
		return errors.New("it has begun, but its job was canceled or deleted, or the rows were restored; " +
			"remove it if it has finished, or else give it a new name and let it skip the rows that it has changed")
	case m.Unfinished() && moved:
		return errors.New("its table cannot change or get a partition until it has finished")
	case m.State == "" || m.State == MigrationPending:
		id := appfmt.Name(d.name, declared.Name)
		id = id[:min(len(id), maxFullName-9)] + ":" + rand.Text()[:8] // an earlier app of this name may have left a job
		m.record = migrationRecord{Table: declared.Table, Colocated: colocated, Job: cmp.Or(m.record.Job, id)}
	}

	m.Name, m.Table = declared.Name, declared.Table
	d.add(migrating, "run migration "+m.Name+" on "+m.Table, func(ctx context.Context) error {
		return d.migrate(ctx, m)
	})
	return nil
}

func (d *deploy) saveMigration(ctx context.Context, name string, r migrationRecord) error {
	value, _ := json.Marshal(r) // it has only strings and numbers
	return d.run.Transact(ctx, d.set(value, migrationKeys+string(tuple.MustPack(name))))
}

// migrate starts or resumes the job of a migration, waits for it, and records its end.
func (d *deploy) migrate(ctx context.Context, m Migration) (err error) {
	version := client.Version(d.versionOf(*d.code.Function(m.Name)).Version)
	job := d.db.Job(m.record.Job)
	err = d.table(m.Table).Fence(ctx, d.run) // calls of the previous code may still be committing (rule U32)
	if err == nil && (m.State == "" || m.State == MigrationPending) {
		job, err = d.startMigration(ctx, m, version)
	}
	if err != nil {
		return err
	}

	j, err := job.Status(ctx)
	if err == nil && j.State == client.JobPaused {
		err = job.Resume(ctx, version)
	}
	if err == nil && !m.record.Started && j.Ended.IsZero() {
		m.record.Job = job.ID()
		m.record.Started = true
		err = d.saveMigration(ctx, m.Name, m.record)
	}
	if err == nil {
		d.paused = without(d.paused, m.Name)
		err = d.yielding(ctx, func() error { return d.await(ctx, job, &m) })
	}
	if err != nil {
		return err
	}

	switch {
	case m.State == MigrationDone:
		return d.saveMigration(ctx, m.Name, migrationRecord{Table: m.Table, Done: true, Visited: m.Visited, Changed: m.Changed})
	case m.Row != "":
		return fmt.Errorf("it is paused at the row %s, which you or the migration's code must correct: %s", m.Row, m.Error)
	}
	return fmt.Errorf("its job %s is not running: %s", job.ID(), cmp.Or(m.Error, "a user has stopped it"))
}

func (d *deploy) startMigration(ctx context.Context, m Migration, version client.FuncOption) (*client.Job, error) {
	if err := d.saveMigration(ctx, m.Name, m.record); err != nil {
		return nil, err
	}

	f := client.NewFunc[any, any](appfmt.Name(d.name, m.Name), version)
	span := d.spanOf(m.Table, m.record.Colocated)
	return f.Apply(ctx, span, nil, client.JobID(m.record.Job), client.Where(d.table(m.Table).Condition()))
}

// spanOf returns the span that has the rows of a table.
func (d *deploy) spanOf(table string, colocated bool) client.Span {
	ks := d.db.Keyspace(d.name)
	if colocated {
		return ks.Prefix(d.table(table).ReservedPrefix())
	}
	return ks.Span(txn.Prefix([]byte(appfmt.Reserved)).End, nil)
}

// count returns the number of keys in the span of a table, and that of its rows that were written after a time. Between
// the rows of a partitioned table, there are the keys of indexes and of other tables.
func (d *deploy) count(
	ctx context.Context, table string, colocated bool, after client.Timestamp,
) (keys, rows int64, _ error) {
	t := d.table(table)
	for item, err := range d.db.Keyspace(d.name).Scan(ctx, d.spanOf(table, colocated), client.KeysOnly()) {
		if err != nil {
			return 0, 0, err
		}
		keys++
		if item.Timestamp > after && t.Owns(item.Key) {
			rows++
		}
	}
	return keys, rows, nil
}

// await reports the progress of a migration until its job ends or pauses.
func (d *deploy) await(ctx context.Context, job *client.Job, m *Migration) error {
	keys, rows, err := d.count(ctx, m.Table, m.record.Colocated, 0) // the job counts keys
	if err != nil {
		return err
	}

	report := func(int64, string) {}
	if d.OnMigration != nil {
		var end func()
		report, end = d.OnMigration(m.Name, rows)
		defer end()
	}

	for {
		j, err := job.Status(ctx)
		if err != nil {
			return err
		}
		m.follow(d.name, j)
		share := min(float64(j.Visited)/float64(max(keys, 1)), 1)
		report(int64(share*float64(rows)), m.WaitsFor)

		if !m.active() {
			return nil
		}
		if err := retry.Sleep(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
}
