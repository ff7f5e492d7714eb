package check

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/protocol/version"
)

// A run has about fullBackups full backups, of which keptBackups stay, and about twice as many moments.
const fullBackups, keptBackups = 6, 3

// backups is the workload for restores. Processes of "locus backup follow" save all keyspaces of the load, and are killed.
// Meanwhile the workload reads snapshots. At the end it restores their moments to another cluster.
type backups struct {
	load         *Load
	o            Options
	orders       *orders
	moments      []*moment // one goroutine appends to it
	kills, exits atomic.Int64
}

// BackupCounts counts what was checked of the continuous backup, and found correct.
type BackupCounts struct {
	// Kills counts the backup processes that were killed, and Exits those that gave up because of a fault.
	Kills int64 `json:"kills"`
	Exits int64 `json:"exits"`
	// Restores counts the restored moments, and Refused those whose backups --keep had deleted.
	Restores int64 `json:"restores"`
	Refused  int64 `json:"refused"`
	// Records and Effects are sums over all restores. Effects counts tasks and messages, and Pending those of them that
	// had not taken effect at their moment.
	Records int64 `json:"records"`
	Effects int64 `json:"effects"`
	Pending int64 `json:"pending"`
}

// startBackups adds the workload if the cluster's version supports it. REQUIRES: the nodes were started with FunctionsFlag,
// and no fault has been injected yet.
func (l *Load) startBackups(ctx context.Context, o Options) error {
	s, err := l.admin.Status(ctx)
	if err != nil || version.Number(s.Upgrade.Version) < version.Restores {
		return err
	}
	b := &backups{load: l, o: o}
	if b.orders, err = l.startOrders(ctx, o.Time); err != nil {
		return fmt.Errorf("creating the orders: %w", err)
	}
	if _, err := l.cluster.Command(ctx, "backup", "follow", b.repository(), "--init", "--once"); err != nil {
		return err
	}
	l.backups = b
	l.run(b.follow, 0)
	l.run(b.follow, 1)
	l.run(b.sample, 0)
	return nil
}

func (b *backups) repository() string { return filepath.Join(b.load.cluster.Dir(), "repository") }

// follow runs a backup process for a random time, and kills it. The goroutine with the id 1 runs a second one now and then.
func (b *backups) follow(_ context.Context, id, _ int, rng *rand.Rand) {
	period := max(b.o.Time/fullBackups, 2*time.Second)
	life := min(period, 5*time.Second) // on average
	b.load.sleep(time.Duration(rng.Int64N(int64(life)/4 + int64(id)*2*int64(life))))
	p, err := child.Spec{
		Name: "the backup process", Path: b.o.Binary, Log: filepath.Join(b.load.cluster.Dir(), fmt.Sprintf("backup%d.log", id+1)),
		Env: cluster.Environment(),
		Args: []string{
			"backup", "follow", b.repository(), "--addr", strings.Join(b.load.cluster.Addrs(), ","),
			"--interval", "250ms", "--full-every", period.String(), "--keep", strconv.Itoa(keptBackups),
		},
	}.Silent()
	if err != nil {
		b.load.fail(err)
		return
	}
	b.load.sleep(time.Duration(rng.Float64() * rng.Float64() * float64(4*life))) // often briefly, and sometimes beyond a fault
	p.Kill()
	const killed, unavailable = -1, 5
	switch p.ExitCode() {
	case killed:
		b.kills.Add(1)
	case unavailable:
		b.exits.Add(1)
	default:
		b.load.fail(fmt.Errorf("the backup process ended by itself: %w: %s", p.Status(), p.LastLogLine()))
	}
}

// sample reads a snapshot after a random time. Its timestamp is a fresh one, or that of a recent transaction, whose message
// and change are then still pending, or the one just below that.
func (b *backups) sample(_ context.Context, _, _ int, rng *rand.Rand) {
	b.load.sleep(time.Duration(rng.Int64N(int64(b.o.Time / fullBackups))))
	var opts []client.ReadOption
	if at := b.orders.newest.Load(); at != 0 && rng.IntN(3) > 0 {
		opts = append(opts, client.AtTimestamp(client.Timestamp(at-rng.Uint64N(2))))
	}
	ctx, cancel := context.WithTimeout(b.load.ctx, opTimeout) // the sleep may have outlasted the step's context
	defer cancel()
	if err := b.addMoment(ctx, opts...); err != nil {
		b.load.errors.add("reading a moment", err)
	}
}

func (b *backups) addMoment(ctx context.Context, opts ...client.ReadOption) error {
	m, err := readMoment(ctx, b.load.admin.DB, opts...)
	if err == nil {
		b.moments = append(b.moments, m)
	}
	return err
}

// judge restores every moment to a new cluster, and checks it. b may be nil. REQUIRES: Load.Judge has succeeded.
func (b *backups) judge(ctx context.Context) (c BackupCounts, err error) {
	if b == nil {
		return c, nil
	}
	c.Kills, c.Exits = b.kills.Load(), b.exits.Load()
	repo, restorable, err := b.finish(ctx)
	if err != nil {
		return c, err
	}
	o := cluster.Options{Binary: b.o.Binary, Args: []string{FunctionsFlag}, In: b.load.cluster.Dir(), Name: "restored"}
	target, err := cluster.Launch(ctx, o, 1, opTimeout)
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, target.DB.Close(), target.Err(), target.Close()) }()
	for _, m := range b.moments {
		// Without the jobs, tasks and messages, nothing changes the restored records.
		_, err := backup.Restore(ctx, target.DB, repo, "", backup.RestoreOptions{At: m.at, Replace: true, NoJobs: true})
		switch {
		case m.at < restorable.From && err == nil:
			return c, violates("", "the moment %s was restored, although the backup begins at %s", m.at, restorable.From)
		case m.at < restorable.From:
			c.Refused++
			continue
		case err == nil:
			err = b.judgeRestore(ctx, target.DB, repo, m, &c)
		}
		if err != nil {
			return c, fmt.Errorf("the restore to %s: %w", m.at, err)
		}
		c.Restores++
	}
	return c, nil
}

// finish adds a last moment, completes the backup, and verifies it. The holds of killed processes have kept the changes, so
// the backup must have no gap.
func (b *backups) finish(ctx context.Context) (repo *backup.Repository, restorable backup.Interval, err error) {
	if err := b.addMoment(ctx); err != nil {
		return nil, restorable, err
	}
	for _, command := range [][]string{{"backup", "follow", b.repository(), "--once"}, {"backup", "verify", b.repository()}} {
		if _, err := b.load.cluster.Command(ctx, command...); err != nil {
			return nil, restorable, err
		}
	}
	if repo, err = backup.Open(b.repository(), backup.Options{}); err != nil {
		return nil, restorable, err
	}
	intervals, err := repo.Intervals(ctx)
	if err != nil {
		return nil, restorable, err
	}
	if last := b.moments[len(b.moments)-1].at; len(intervals) != 1 || intervals[0].From > last || intervals[0].To < last {
		return nil, restorable, violates("", "the restorable intervals are %v, and not a single one that includes %s", intervals, last)
	}
	return repo, intervals[0], nil
}

// judgeRestore compares a restored cluster with its moment. Then it restores the moment again with its pending work,
// resumes the jobs, and checks the results.
func (b *backups) judgeRestore(ctx context.Context, db *client.DB, repo *backup.Repository, m *moment, c *BackupCounts) error {
	got, err := readMoment(ctx, db)
	if err != nil {
		return err
	}
	if err := m.compare(got); err != nil {
		return err
	}
	restored, err := backup.Restore(ctx, db, repo, "", backup.RestoreOptions{At: m.at, Replace: true, PauseJobs: true})
	if err != nil {
		return err
	}
	for _, j := range restored.Jobs {
		if err := db.Job(j.ID).Resume(ctx); err != nil {
			return fmt.Errorf("resuming %s: %w", j.ID, err)
		}
	}
	// A wrong result is waited for like a missing one, because sums pass through wrong values on their way.
	var effects, pending int64
	err = Poll(ctx, eventsPatience/2, func() (_ bool, err error) {
		if effects, pending, err = b.orders.judge(ctx, db, m); err == nil {
			err = b.load.events.judgeRestored(ctx, db, m.at)
		}
		return err == nil, err
	})
	if v, wrong := errors.AsType[*Violation](err); wrong {
		return v // without the timeout, which would count as an unavailable cluster
	}
	c.Records = c.Records + m.records
	c.Effects = c.Effects + effects
	c.Pending = c.Pending + pending
	return err
}
