package functions

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// memRecords is the system keyspace in memory. before, if not nil, is called before each write; if it returns an
// error, the write does not arrive.
type memRecords struct {
	data   map[string][]byte
	before func(w *locuspb.WriteRequest) error
	// gate, if not nil, lets one scan pass for each value; scanned is the error that scans return.
	gate    chan struct{}
	scanned error
}

func (m *memRecords) Scan(_ context.Context, span keys.Span) (out []placement.Record, err error) {
	if m.gate != nil {
		<-m.gate
	}
	for _, k := range slices.Sorted(maps.Keys(m.data)) {
		if span.Contains([]byte(k)) {
			out = append(out, placement.Record{Key: []byte(k), Value: m.data[k]})
		}
	}
	return out, m.scanned
}

func (m *memRecords) ScanKeys(ctx context.Context, span keys.Span) ([]placement.Record, error) {
	return m.Scan(ctx, span)
}

func (m *memRecords) Write(_ context.Context, _ []byte, w *locuspb.WriteRequest) (bool, error) {
	if m.before != nil {
		if err := m.before(w); err != nil {
			return false, err
		}
	}
	return false, m.arrive(w)
}

// arrive applies a write, as the system range does.
func (m *memRecords) arrive(w *locuspb.WriteRequest) error {
	for _, c := range w.Conditions {
		v, ok := m.data[string(c.Key)]
		if holds := c.Kind == locuspb.Condition_ABSENT && !ok || c.Kind == locuspb.Condition_VALUE && ok && bytes.Equal(v, c.Value); !holds {
			return &api.ConditionError{Key: c.Key, Exists: ok, Value: v}
		}
	}
	for _, x := range w.Mutations {
		if x.Delete {
			delete(m.data, string(x.Key))
		} else {
			m.data[string(x.Key)] = x.Value
		}
	}
	return nil
}

var termKey = kvclient.SystemLayout.Encode([]byte("id/office"))

// term begins a term, and returns the condition that it is current.
func (m *memRecords) term(n byte) *locuspb.Condition {
	m.data[string(termKey)] = []byte{n}
	return &locuspb.Condition{Key: termKey, Kind: locuspb.Condition_VALUE, Value: []byte{n}}
}

func (m *memRecords) catalog() *Catalog {
	return NewCatalog(context.Background(), m, func() hlc.Timestamp { return hlc.Make(1, 0) })
}

func (m *memRecords) module(t *testing.T, module []byte) error {
	got, err := m.catalog().Module(context.Background(), HashOf(module))
	if err == nil {
		require.Equal(t, HashOf(module), HashOf(got))
	}
	return err
}

func addTo(c *Catalog, term *locuspb.Condition, name string, module []byte) (uint32, error) {
	stored, err := c.Add(context.Background(), term, versionsOfModule(module, name))
	if err != nil {
		return 0, err
	}
	return stored[0].Version, nil
}

func versionsOfModule(module []byte, names ...string) *locuspb.AddVersionsRequest {
	req := &locuspb.AddVersionsRequest{Module: module}
	for _, name := range names {
		req.Versions = append(req.Versions, &locuspb.NewVersion{Info: &locuspb.FunctionInfo{Name: name, Hash: HashOf(module)}})
	}
	return req
}

var someModule, otherModule = bytes.Repeat([]byte("some module"), 50_000), []byte("another module")

// TestCatalogOfOldTerm: a driver that was replaced and does not know it changes nothing, and returns that it is not
// the driver.
func TestCatalogOfOldTerm(t *testing.T) {
	m := &memRecords{data: map[string][]byte{}}
	old, first := m.catalog(), m.term(1)
	_, err := addTo(old, first, "f", someModule)
	require.NoError(t, err)
	second := m.term(2)
	next := m.catalog()
	_, err = next.List(t.Context(), second)
	require.NoError(t, err)
	was := maps.Clone(m.data)

	var notDriver *api.NotDriverError
	_, err = addTo(old, first, "f", otherModule)
	require.ErrorAs(t, err, &notDriver)
	_, err = old.Remove(t.Context(), first, "f", 0)
	require.ErrorAs(t, err, &notDriver)
	_, _, err = old.Activate(t.Context(), first, "f", 1, 0)
	require.ErrorAs(t, err, &notDriver, "it can't know what is active either")
	require.Equal(t, was, m.data)
	version, err := addTo(next, second, "f", otherModule)
	require.NoError(t, err)
	require.Equal(t, uint32(2), version)
}

// TestModuleRegisteredWhileItIsDeleted: a driver removes the last version of a module, and loses its term before the
// module's chunks are deleted. The next driver registers the same module. The deletion that arrives then is refused.
func TestModuleRegisteredWhileItIsDeleted(t *testing.T) {
	m := &memRecords{data: map[string][]byte{}}
	old, first := m.catalog(), m.term(1)
	_, err := addTo(old, first, "f", someModule)
	require.NoError(t, err)
	var late *locuspb.WriteRequest
	m.before = func(w *locuspb.WriteRequest) error {
		if w.Mutations[0].Delete && bytes.Contains(w.Mutations[0].Key, []byte(PrefixModule)) {
			late = w
			return &api.AmbiguousError{Cause: context.DeadlineExceeded}
		}
		return nil
	}
	removed, err := old.Remove(t.Context(), first, "f", 0)
	require.NoError(t, err)
	require.Len(t, removed, 1)
	require.NotNil(t, late)
	m.before = nil

	second := m.term(2)
	version, err := addTo(m.catalog(), second, "g", someModule)
	require.NoError(t, err)
	require.Equal(t, uint32(1), version)
	var refused *api.ConditionError
	require.ErrorAs(t, m.arrive(late), &refused)
	require.NoError(t, m.module(t, someModule))
}

// TestWriteThatArrivesLate: a change whose outcome was unknown is either seen by the next reading of the records or
// never made.
func TestWriteThatArrivesLate(t *testing.T) {
	m := &memRecords{data: map[string][]byte{}}
	c, term := m.catalog(), m.term(1)
	for _, module := range [][]byte{someModule, otherModule} {
		_, err := addTo(c, term, "f", module)
		require.NoError(t, err)
	}
	for name, arrives := range map[string]bool{"before the reading": true, "after it": false} {
		t.Run(name, func(t *testing.T) {
			active := func() uint32 {
				list, err := c.List(t.Context(), term)
				require.NoError(t, err)
				i, ok := Choose(list, "f", 0)
				require.True(t, ok)
				return i.Version
			}
			before := active()
			var late *locuspb.WriteRequest
			m.before = func(w *locuspb.WriteRequest) error {
				late = w
				return &api.AmbiguousError{Cause: context.DeadlineExceeded}
			}
			_, _, err := c.Activate(t.Context(), term, "f", 3-before, 0)
			var ambiguous *api.AmbiguousError
			require.ErrorAs(t, err, &ambiguous)
			m.before = nil
			if arrives {
				require.NoError(t, m.arrive(late))
				require.Equal(t, 3-before, active())
				return
			}
			require.Equal(t, before, active())
			require.Error(t, m.arrive(late), "otherwise the cached list would be outdated")
			require.Equal(t, before, active())
		})
	}
}

// TestSweep: the next change deletes the chunks that a failed registration has stored, and nothing else.
func TestSweep(t *testing.T) {
	m := &memRecords{data: map[string][]byte{}}
	c, term := m.catalog(), m.term(1)
	_, err := addTo(c, term, "f", otherModule)
	require.NoError(t, err)
	chunks := 0
	m.before = func(w *locuspb.WriteRequest) error {
		chunks++
		if chunks > 2 {
			return &api.UnavailableError{Reason: "test"}
		}
		return nil
	}
	_, err = addTo(c, term, "g", someModule)
	require.Error(t, err)
	m.before = nil
	require.Contains(t, m.data, string(ChunkKey(HashOf(someModule), 1)), "a part of it is there")
	_, err = addTo(c, term, "h", otherModule)
	require.NoError(t, err)
	require.ErrorIs(t, m.module(t, someModule), errNoModule)
	require.NoError(t, m.module(t, otherModule))

	// Names share a module. It is deleted with the last of them.
	_, err = c.Remove(t.Context(), term, "f", 0)
	require.NoError(t, err)
	require.NoError(t, m.module(t, otherModule))
	_, err = c.Remove(t.Context(), term, "h", 0)
	require.NoError(t, err)
	require.ErrorIs(t, m.module(t, otherModule), errNoModule)
}

// TestNamesWithoutHeads: functions that a release without heads has registered keep their active version.
func TestNamesWithoutHeads(t *testing.T) {
	m := &memRecords{data: map[string][]byte{}}
	for v := uint32(1); v <= 3; v++ {
		r := record(versionKey("f", v), &locuspb.FunctionInfo{Name: "f", Version: v, Hash: HashOf([]byte{byte(v)}), Active: true})
		m.data[string(r.Key)] = r.Value
	}
	c, term := m.catalog(), m.term(1)
	list, err := c.List(t.Context(), term)
	require.NoError(t, err)
	var marks []bool
	for _, i := range list {
		marks = append(marks, i.Active, i.Previous)
	}
	require.Equal(t, []bool{false, false, false, true, true, false}, marks)
	now, before, err := c.Activate(t.Context(), term, "f", 1, 3)
	require.NoError(t, err)
	require.Equal(t, uint32(3), before)
	require.True(t, now.Active)
	_, _, err = c.Activate(t.Context(), term, "f", 2, 3)
	require.ErrorContains(t, err, "version 1 of function \"f\" is active, not 3")
	version, err := addTo(m.catalog(), term, "f", someModule)
	require.NoError(t, err)
	require.Equal(t, uint32(4), version)
}

// TestConfirm: a term is confirmed by a reading that began after the given moment. A term that was replaced is told
// apart from one whose record can't be read.
func TestConfirm(t *testing.T) {
	m := &memRecords{data: map[string][]byte{}}
	c := m.catalog()
	var now time.Duration
	c.Monotonic = func() time.Duration { now += time.Second; return now }
	term := m.term(1)
	require.False(t, c.ConfirmedSince(term, 0))
	require.NoError(t, c.Confirm(t.Context(), term, 0))
	require.Equal(t, time.Second, now)
	require.NoError(t, c.Confirm(t.Context(), term, time.Second), "known")
	require.Equal(t, time.Second, now)
	require.False(t, c.ConfirmedSince(term, 2*time.Second))

	m.scanned = errors.New("no quorum")
	var unavailable *api.UnavailableError
	require.ErrorAs(t, c.Confirm(t.Context(), term, 2*time.Second), &unavailable)
	require.False(t, c.ConfirmedSince(term, 2*time.Second))
	require.True(t, c.ConfirmedSince(term, time.Second), "an earlier confirmation stays valid")

	m.scanned = nil
	m.term(2)
	var notDriver *api.NotDriverError
	require.ErrorAs(t, c.Confirm(t.Context(), term, 3*time.Second), &notDriver)
	require.False(t, c.ConfirmedSince(term, 3*time.Second))
}

// TestConfirmIsShared: concurrent callers share a reading, unless it began too early for one of them; then there is
// another one.
func TestConfirmIsShared(t *testing.T) {
	m := &memRecords{data: map[string][]byte{}, gate: make(chan struct{})}
	c := m.catalog()
	var now atomic.Int64
	c.Monotonic = func() time.Duration { return time.Duration(now.Add(1)) }
	term := m.term(1)
	answers := make(chan error, 3)
	ask := func(since time.Duration) { answers <- c.Confirm(context.Background(), term, since) }
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, c.Confirm(gone, term, 0), context.Canceled)
	go ask(0) // joins the reading that the cancelled caller began
	go ask(1)
	go ask(2)
	for range 2 {
		m.gate <- struct{}{}
	}
	for range 3 {
		require.NoError(t, <-answers)
	}
	require.Equal(t, int64(2), now.Load(), "readings")
}

// TestReadingOutlivesItsCaller: a reading of the records whose caller has gone serves the next callers, and is not
// repeated.
func TestReadingOutlivesItsCaller(t *testing.T) {
	m := &memRecords{data: map[string][]byte{}, gate: make(chan struct{})}
	c, term := m.catalog(), m.term(1)
	gone, cancel := context.WithCancel(t.Context())
	left := make(chan error, 1)
	go func() {
		_, err := c.List(gone, term)
		left <- err
	}()
	m.gate <- struct{}{} // it is reading
	cancel()
	require.ErrorIs(t, <-left, context.Canceled)
	close(m.gate)
	_, err := c.List(t.Context(), term)
	require.NoError(t, err)
	require.Equal(t, uint64(1), binary.BigEndian.Uint64(m.data[string(registryKey())]), "times that the records were read")
}
