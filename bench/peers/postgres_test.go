package main

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/internal/postgres"
	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/children"
	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// postgresServers runs a primary and two standbys until the test ends, and then checks that none of their processes is left.
func postgresServers(t *testing.T) *postgres.Servers {
	t.Helper()
	bin := postgres.Find()
	if bin == "" {
		testflag.Missing(t, "PostgreSQL")
	}
	g, err := children.NewGroup("", "locus test+") // the name needs quoting; the user nobody cannot enter t.TempDir
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, g.Close()) })
	s, err := postgres.Start(t.Context(), g, bin, func(addr string) (string, error) { return addr, nil })
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, s.Running())
		s.Stop()
		links, _ := filepath.Glob("/proc/[0-9]*/cwd")
		for _, link := range links {
			cwd, _ := os.Readlink(link)
			require.NotContains(t, cwd, g.Dir(), link)
		}
	})
	return s
}

func TestPostgres(t *testing.T) {
	t.Setenv("PGPASSWORD", "that of another server")
	s, ctx := postgresServers(t), t.Context()
	pool, err := openPool(ctx, s.URL, 4)
	require.NoError(t, err)
	defer pool.Close()
	target := &postgresTarget{pool, time.Minute}
	o := load.Defaults()
	o.Keys = 20 // so few keys that transfers collide
	o.Clients = 8
	o.Duration = 100 * time.Millisecond
	o.Warmup = 0
	require.NoError(t, target.fill(ctx, o, func(int) {}))
	column := func(t *testing.T, sql string) []string {
		rows, _ := pool.Query(ctx, sql)
		values, err := pgx.CollectRows(rows, pgx.RowTo[string])
		require.NoError(t, err)
		return values
	}

	t.Run("the printed settings are in effect", func(t *testing.T) {
		for _, setting := range postgres.Settings {
			name, value, _ := strings.Cut(setting, "=")
			require.Equal(t, []string{value}, column(t, "SHOW "+name), name)
		}
		require.Equal(t, []string{"standby1 quorum", "standby2 quorum"},
			column(t, "SELECT application_name || ' ' || sync_state FROM pg_stat_replication ORDER BY 1"))
	})
	t.Run("a client needs the password", func(t *testing.T) {
		u, err := url.Parse(s.URL)
		require.NoError(t, err)
		u.RawQuery, u.User = "sslmode=disable", url.UserPassword("bench", "wrong")
		_, err = openPool(ctx, u.String(), 1)
		require.ErrorContains(t, err, "password authentication failed")
	})
	t.Run("transfers lose no value", func(t *testing.T) {
		const values = "SELECT encode(value, 'hex') FROM kv ORDER BY key"
		before := column(t, values)
		require.Len(t, before, o.Keys)
		a, b := load.AppendKey(nil, 0), load.AppendKey(nil, 1)
		require.NoError(t, target.Transfer(ctx, a, b))
		require.NotEqual(t, before, column(t, values))
		o.Workload = "transfer"
		report, err := load.Run(ctx, target, o, nil)
		require.NoError(t, err)
		require.Empty(t, report.Errors)
		require.ElementsMatch(t, before, column(t, values))
		require.ErrorIs(t, target.Transfer(ctx, a, []byte("missing")), load.ErrNotFound)
	})
	t.Run("a scan has a limit", func(t *testing.T) {
		n, err := target.Scan(ctx, []byte(load.KeyPrefix), 7)
		require.NoError(t, err)
		require.Equal(t, 7, n)
	})
	for _, o.Workload = range load.Workloads() {
		t.Run(o.Workload, func(t *testing.T) {
			report, err := load.Run(ctx, target, o, nil)
			require.NoError(t, err)
			require.Empty(t, report.Errors)
			if o.Workload == "counter" {
				require.True(t, report.Counter.Exact, "%+v", report.Counter)
			}
		})
	}
	if own, ok := child.UsageOf(s.PIDs...); ok {
		require.Greater(t, child.FamilyCPU(s.PIDs...), own.CPU, "child processes do the work")
	}
}
