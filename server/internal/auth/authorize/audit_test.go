package authorize

import (
	"bytes"
	"context"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/auth"
	"github.com/locuskv/locus/server/internal/auth/audit"
	"github.com/locuskv/locus/server/internal/compute/functions"
)

// getter returns a function that passes a get in keyspace 1 to an executor, which calls execute.
func getter(log *audit.Log, m *clustermap.Map, execute func()) func() {
	c := &Checker{Authority: new(auth.Authority), Map: m, Functions: new(functions.Manager)}
	c.Authority.Audit, c.Functions.Audit = log, audit.Access{Log: log, Map: m}
	b := &stream{Checker: c, executor: func(_ context.Context, _ *locuspb.Request, done func(*locuspb.Response)) {
		execute()
		done(nil)
	}}
	get := &locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: keys.Layout{ID: 1}.Encode([]byte("k"))}}}
	return func() { b.next(context.Background(), get, func(*locuspb.Response) {}) }
}

// An administrator's request is allowed before a node that has just started knows the keyspace.
func TestAccessToAnUnknownKeyspaceIsCounted(t *testing.T) {
	var out bytes.Buffer
	log, err := audit.Open("", slog.New(slog.NewTextHandler(&out, nil)))
	require.NoError(t, err)
	m := new(clustermap.Map)
	getter(log, m, func() { m.AddKeyspaces([]*locuspb.Keyspace{{Id: 1, Name: "vault", Audited: true}}) })()
	require.NoError(t, log.Close())
	require.Contains(t, out.String(), "vault")
}

func BenchmarkCountAccess(b *testing.B) {
	for name, audited := range map[string]bool{"plain": false, "audited": true} {
		b.Run(name, func(b *testing.B) {
			log, err := audit.Open(filepath.Join(b.TempDir(), "audit"), slog.Default())
			require.NoError(b, err)
			m := new(clustermap.Map)
			m.Apply(&locuspb.HeartbeatResponse{Keyspaces: []*locuspb.Keyspace{{Id: 1, Name: "vault", Audited: audited}}})
			get := getter(log, m, func() {})
			b.ReportAllocs()
			for b.Loop() {
				get()
			}
			require.NoError(b, log.Close())
		})
	}
}
