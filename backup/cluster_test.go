//go:build integration

package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

// startCluster runs nodes in this process until the test ends.
func startCluster(t testing.TB, nodes int, change ...func(*server.Options)) *client.DB {
	t.Helper()
	return locustest.New(t, locustest.Nodes(nodes), locustest.Configure(func(_ int, o *server.Options) {
		for _, f := range change {
			f(o)
		}
	})).DB
}

// fill writes records to a keyspace.
func fill(t testing.TB, ks *client.Keyspace, records int) {
	t.Helper()
	w := ks.BulkWriter(t.Context(), client.BulkOptions{})
	for i := range records {
		var o []client.WriteOption
		if i%10 == 3 {
			o = append(o, client.TTL(time.Hour))
		}
		require.NoError(t, w.Put(fmt.Appendf(nil, "k%05d", i), fmt.Appendf(nil, "value %d", i), o...))
	}
	require.NoError(t, w.Close())
}

// hooked is a storage that calls a function before each file is stored, one at a time. If that fails, so do the storage's
// later calls: for the repository the process has been killed.
type hooked struct {
	storage
	before func(name string) error
	mu     machine.Mutex
	killed bool
}

var errKilled = errors.New("killed")

func (h *hooked) Put(ctx context.Context, name string, data []byte) error {
	if err := h.call(name); err != nil {
		return err
	}
	return h.storage.Put(ctx, name, data)
}

func (h *hooked) PutNew(ctx context.Context, name string, data []byte) error {
	if err := h.call(name); err != nil {
		return err
	}
	return h.storage.PutNew(ctx, name, data)
}

func (h *hooked) call(name string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.killed {
		return errKilled
	}
	err := h.before(name)
	h.killed = err != nil
	return err
}

// with returns the repository for a process in which f is called before each file is stored.
func (r *Repository) with(f func(name string) error) *Repository {
	return &Repository{name: r.name, files: &hooked{storage: r.files, before: f}, codec: r.codec}
}

// text is a record as a line, for comparisons.
func text(key, value []byte, at, expires client.Timestamp) string {
	return fmt.Sprintf("%q %q %s %s\n", key, value, at, expires)
}

// saved returns the records that a backup has of a keyspace.
func saved(t testing.TB, r *Repository, id, name string) string {
	t.Helper()
	p, m, err := r.complete(t.Context(), id)
	require.NoError(t, err)
	var b strings.Builder
	for i, part := range m.Parts {
		if m.keyspace(i).Name != name {
			continue
		}
		for _, f := range part.Files {
			batch, err := r.records(t.Context(), p, f, m.keyspace(i).layout(), nil)
			require.NoError(t, err)
			for rec := packed.NewReader(batch); rec.Next(); {
				b.WriteString(text(rec.Key(), rec.Value(), client.Timestamp(rec.Timestamp()), client.Timestamp(rec.Expires())))
			}
		}
	}
	return b.String()
}

// scanned returns the records that a keyspace has at a timestamp.
func scanned(t testing.TB, ks *client.Keyspace, at client.Timestamp) string {
	t.Helper()
	var b strings.Builder
	for item, err := range ks.Scan(t.Context(), ks.All(), client.AtTimestamp(at)) {
		require.NoError(t, err)
		b.WriteString(text(item.Key, item.Value, item.Timestamp, item.Expires))
	}
	return b.String()
}
