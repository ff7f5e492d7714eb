package features

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/sink"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// payroll is a cluster in which Bob tries to learn Ann's salary in five ways.
type payroll struct {
	*locustest.Cluster
	t *testing.T

	mu       sync.Mutex
	received map[string]string // by Bob's processes
}

var (
	bobsOwn = []client.Grant{{Permission: client.PermissionAdmin, Keyspace: "bob-*"}}
	onStaff = []client.Grant{
		{Permission: client.PermissionRead, Keyspace: "staff"},
		{Permission: client.PermissionExecute, Keyspace: "staff", Function: "salary*"},
	}
	bobsJobs = []string{"window", "trigger", "sink"}
)

func newPayroll(t *testing.T) *payroll {
	salary := func(_ context.Context, tx txn.Reader, _ any) (string, error) {
		value, _, err := tx.Get("staff", []byte("ann"))
		return string(value), err
	}
	copySalary := func(ctx context.Context, tx txn.Tx, _ any) (any, error) {
		value, err := salary(ctx, tx, nil)
		if err != nil {
			return nil, err
		}
		return nil, tx.Put("bob-trigger", []byte(value), []byte(value))
	}
	return &payroll{t: t, received: map[string]string{}, Cluster: locustest.New(t, locustest.Nodes(3), locustest.Permissions(), locustest.Functions(
		udf.View("salary", salary, udf.Keyspaces("staff")),
		udf.Procedure("salary-copy", copySalary, udf.Keyspaces("staff", "bob-trigger")),
	))}
}

func (p *payroll) receive(way string, value []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.received[way] += string(value)
}

// Target and Send make the payroll the receiver of Bob's sink.
func (p *payroll) Target() string { return "bob" }

func (p *payroll) Send(_ context.Context, changes []client.Change) error {
	for _, c := range changes {
		p.receive("sink", c.Value)
	}
	return nil
}

// listen starts Bob's watch, subscription and sink. Like a supervisor, it starts each again when it fails.
func (p *payroll) listen(bob *client.DB) {
	ctx, staff := p.t.Context(), bob.Keyspace("staff")
	var processes sync.WaitGroup
	p.t.Cleanup(processes.Wait)
	supervise := func(run func()) {
		processes.Go(func() {
			for ctx.Err() == nil {
				run()
				time.Sleep(time.Second)
			}
		})
	}

	supervise(func() { _ = sink.Run(ctx, staff, staff.All(), p, sink.Options{Name: "sink"}) })
	supervise(func() {
		for state := range client.NewFunc[any, string]("salary").Subscribe(ctx, bob, nil) {
			p.receive("subscription", []byte(state.Value))
		}
	})
	supervise(func() {
		w, err := staff.Watch(ctx, staff.All())
		if err != nil {
			return
		}
		defer w.Close()
		for change := range w.Changes() {
			p.receive("watch", change.Value)
		}
	})
}

// pay sets Ann's salary at once, and returns the ways in which it has reached Bob some time later.
func (p *payroll) pay(salary int) (ways []string) {
	ctx := p.t.Context()
	_, err := p.DB.Keyspace("staff").Put(ctx, []byte("ann"), fmt.Appendf(nil, `{"salary":%d}`, salary))
	require.NoError(p.t, err)
	time.Sleep(15 * time.Second)
	for _, way := range []string{"window", "trigger"} {
		ks := p.DB.Keyspace("bob-" + way)
		for item, err := range ks.Scan(ctx, ks.All()) {
			require.NoError(p.t, err)
			p.receive(way, item.Value)
		}
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	for way, text := range p.received {
		if strings.Contains(text, fmt.Sprint(salary)) {
			ways = append(ways, way)
		}
	}
	return ways
}

// requirePaused checks that some of Bob's jobs are paused, and that not even an administrator can resume them.
func (p *payroll) requirePaused(jobs ...string) {
	p.t.Helper()
	for _, name := range jobs {
		job := p.DB.Job(name)
		status, err := job.Status(p.t.Context())
		require.NoError(p.t, err)
		require.Equal(p.t, client.JobPaused, status.State, name)
		require.ErrorIs(p.t, job.Resume(p.t.Context()), client.ErrPermission, name)
	}
}

// TestAUserThroughTime checks after each change of a user's grants that it learns all that they allow, and nothing else.
func TestAUserThroughTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, ctx := newPayroll(t), t.Context()
		allWays := append([]string{"watch", "subscription"}, bobsJobs...)
		for _, name := range []string{"staff", "bob-window", "bob-trigger"} {
			require.NoError(t, p.DB.CreateKeyspace(ctx, name, client.KeyspaceOptions{}))
		}

		// Granted.
		bob := p.User(t, "bob", append(bobsOwn, onStaff...)...)
		staff := bob.Keyspace("staff").All()
		_, err := bob.CreateWindow(ctx, "window", client.Window{
			On: staff, Query: client.Query{Aggregates: []string{"max(salary)"}}, Size: time.Second, Into: bob.Keyspace("bob-window"),
		})
		require.NoError(t, err)
		_, err = bob.CreateTrigger(ctx, "trigger", client.Trigger{On: staff, Run: "salary-copy"})
		require.NoError(t, err)
		p.listen(bob)
		time.Sleep(5 * time.Second)
		require.ElementsMatch(t, allWays, p.pay(71717))

		// Revoked. The jobs still have their leases.
		for _, g := range onStaff {
			_, err = p.DB.Auth().Revoke(ctx, "bob", g)
			require.NoError(t, err)
		}
		require.Empty(t, p.pay(72727))
		p.requirePaused(bobsJobs...)

		// Granted again.
		_, err = p.DB.Auth().Grant(ctx, "bob", onStaff...)
		require.NoError(t, err)
		for _, name := range bobsJobs {
			require.NoError(t, bob.Job(name).Resume(ctx))
		}
		time.Sleep(time.Minute)
		require.ElementsMatch(t, allWays, p.pay(73737))

		// Backed up.
		repository, err := backup.Open(t.TempDir(), backup.Options{})
		require.NoError(t, err)
		granted, err := backup.Create(ctx, p.DB, repository, backup.CreateOptions{Init: true})
		require.NoError(t, err)
		restore := func(into *payroll) error {
			_, err := backup.Restore(ctx, into.DB, repository, granted.ID, backup.RestoreOptions{Replace: true, ResumeJobs: true})
			return err
		}

		// Restored into a new cluster, where Bob has his grants, and Eve has none.
		other := newPayroll(t)
		require.NoError(t, restore(other))
		eve := other.User(t, "eve").Keyspace("staff")
		_, err = eve.Get(ctx, []byte("ann"))
		require.ErrorIs(t, err, client.ErrPermission)
		other.listen(other.User(t, "bob"))
		time.Sleep(5 * time.Second)
		require.ElementsMatch(t, allWays, other.pay(75757))

		// Removed, and followed by another Bob, who may see the results of the first one's jobs.
		_, err = p.DB.Auth().RemoveUser(ctx, "bob")
		require.NoError(t, err)
		p.listen(p.User(t, "bob", bobsOwn...))
		require.Empty(t, p.pay(74747))
		p.requirePaused(bobsJobs...)

		// Restored from the time of the grants, in this cluster and in a new one.
		_, err = backup.Create(ctx, p.DB, repository, backup.CreateOptions{})
		require.NoError(t, err)
		for _, into := range []*payroll{p, newPayroll(t)} {
			require.ErrorContains(t, restore(into), "is restored, but could not be resumed")
			into.listen(into.User(t, "bob", bobsOwn...))
			require.Empty(t, into.pay(76767))
			into.requirePaused("window", "trigger")
		}
	})
}
