//go:build integration

package seams

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

// patience is the fake time after which a row hangs, in each of its three steps.
const patience = 5 * time.Minute

// world is the cluster of one column, with the rows that live in it.
type world struct {
	t       *testing.T
	column  *column
	cluster *locustest.Cluster // Nodes[0] outlives every event, at the same addresses
	// programs is the host of the rows' clients. HTTP and Redis clients connect with its Dial method.
	programs *simnet.Host
	cells    []*cell

	begun, over chan struct{} // closed after column.begin and column.end
	begunAt     time.Time
	repository  *backup.Repository
}

// admin returns a client that no limit, revocation or cut link affects. An event may replace it, so do not keep it.
func (w *world) admin() *client.DB { return w.cluster.DB }

// host returns the machine of a node.
func (w *world) host(o *server.Options) *simnet.Host { return simnet.Of(w.t).Host(o.Data) }

// runColumn runs the cells of one column. REQUIRES: t runs in a bubble.
func runColumn(t *testing.T, col *column, rows []*row) {
	w := &world{t: t, column: col, programs: simnet.Of(t).Host("programs"), begun: make(chan struct{}), over: make(chan struct{})}
	for _, r := range rows {
		c := &cell{world: w, row: r, ready: make(chan struct{}), acted: make(chan struct{}), done: make(chan struct{})}
		c.ctx, c.cancel = context.WithCancel(machine.With(t.Context(), w.programs))
		switch want, declared := r.expect[col]; {
		case !declared:
			c.Errorf("has no expectation")
		case want.senseless != "":
			t.Logf("%s: makes no sense, because %s", c, want.senseless)
		default:
			w.cells = append(w.cells, c)
		}
	}
	w.startCluster()
	for _, c := range w.cells {
		w.prepare(c)
	}
	for _, c := range w.cells {
		go c.run()
		t.Cleanup(func() { c.cancel(); w.awaitCell(c, "when it is canceled", nil, time.After(patience)) })
	}
	w.awaitCells("before the event", func(c *cell) chan struct{} { return c.ready })
	if col.begin != nil {
		col.begin(w)
	}
	w.begunAt = time.Now()
	close(w.begun)
	w.awaitCells("during the event", func(c *cell) chan struct{} { return c.acted })
	col.end(w)
	close(w.over)
	w.awaitCells("after the event", func(c *cell) chan struct{} { return c.done })
}

func (w *world) startCluster() {
	options := []locustest.Option{locustest.Nodes(max(1, w.column.nodes)), locustest.Configure(w.configure)}
	if w.column.permissions {
		options = append(options, locustest.Permissions())
	}
	for _, c := range w.cells {
		options = append(options, locustest.Functions(c.row.functions...))
	}
	w.cluster = locustest.New(w.t, options...)
}

func (w *world) configure(node int, o *server.Options) {
	if *nodeLogs {
		o.Logger = slog.New(slog.NewTextHandler(w.t.Output(), nil)).With("node", node)
	}
	if w.column.configure != nil {
		w.column.configure(w, o)
	}
	for _, c := range w.cells {
		if c.row.configure != nil {
			c.row.configure(o)
		}
	}
}

// prepare creates the keyspace, the user and the client of a cell.
func (w *world) prepare(c *cell) {
	ctx, name := w.t.Context(), c.row.name
	w.createKeyspace(c.row, name)
	if w.column.permissions {
		_, err := w.admin().Auth().CreateUser(ctx, name, c.row.allGrants()...)
		require.NoError(w.t, err)
		token, err := w.admin().Auth().CreateToken(ctx, name, w.column.tokenTTL)
		require.NoError(w.t, err)
		c.token = token.Secret
	}
	c.db = c.open()
	c.ks = c.db.Keyspace(name)
}

func (w *world) createKeyspace(r *row, name string) {
	o := r.keyspace
	if o.SplitAt == nil && o.Partition == client.PartitionRange {
		o.SplitAt = defaultSplits
	}
	for _, suffix := range r.suffixes() {
		require.NoError(w.t, w.admin().CreateKeyspace(w.t.Context(), name+suffix, o))
		o = client.KeyspaceOptions{Protected: true}
	}
}

// suffixes returns what follows the row's name in those of its keyspaces. A protected keyspace is one of a pair.
func (r *row) suffixes() []string {
	if r.keyspace.Protected {
		return []string{"", keys.IndexSuffix}
	}
	return []string{""}
}

func (r *row) allGrants() []client.Grant {
	if r.restricted {
		return r.grants
	}
	return append(slices.Clone(r.grants), client.Grant{Permission: client.PermissionAdmin, Keyspace: r.name})
}

// awaitCells waits until each row has reached a step or has ended.
func (w *world) awaitCells(when string, step func(*cell) chan struct{}) {
	deadline := time.Now().Add(patience)
	for _, c := range w.cells {
		if c.ctx.Err() == nil {
			w.awaitCell(c, when, step(c), time.After(max(time.Second, time.Until(deadline))))
		}
	}
}

func (w *world) awaitCell(c *cell, when string, step <-chan struct{}, timeout <-chan time.Time) {
	select {
	case <-step:
	case <-c.done:
	case <-timeout:
		c.Errorf("hangs %s", when)
		c.cancel()
	}
}
