//go:build integration

package goclient

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

// scanned returns the items of a transaction's scan.
func scanned(tx *client.Tx, span client.Span, opts ...client.ReadOption) (items []client.Item, err error) {
	for item, err := range tx.Scan(span, opts...) {
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

// txModel is a keyspace as a map, for comparison with what transactions read.
type txModel struct {
	t       *testing.T
	rng     *rand.Rand
	ks      *client.Keyspace
	hashed  bool
	order   []string // all keys that are used, in the order of scans
	records map[string]string
}

// Nobody else writes, so each function has to run once: a second run means that it has reported its reads wrongly.
func TestTransactReadsItsOwnWrites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		for name, o := range map[string]client.KeyspaceOptions{
			"one-range": {},
			"ranges":    {SplitAt: keysOf("b/1", "c", "d/2")},
			"hashed":    {Partition: client.PartitionHash, SplitInto: 3, Group: client.GroupRule{Delimiter: '/', Depth: 1}},
		} {
			simnet.Step(t, name, func(t *testing.T) {
				require.NoError(t, n.CreateKeyspace(ctx, name, o))
				m := newTxModel(t, n, name)
				m.hashed = o.Partition == client.PartitionHash
				for i := range 30 {
					runs := 0
					must(n.Transact(ctx, func(tx *client.Tx) error {
						runs++
						require.Equal(t, 1, runs, "transaction %d", i)
						for range 1 + m.rng.IntN(16) {
							m.step(tx)
						}
						return nil
					}))
					require.Equal(t, m.records, recordsOf(t, m.ks), "after transaction %d", i)
				}
			})
		}
	})
}

func newTxModel(t *testing.T, n *txNode, name string) *txModel {
	m := &txModel{t: t, rng: rand.New(rand.NewPCG(1, 2)), ks: n.Keyspace(name), records: map[string]string{}}
	for _, group := range "abcde" {
		for _, rest := range []string{"", "1", "1\x00", "2"} {
			m.records[string(group)+"/"+rest] = "first"
			must(m.ks.Put(ctx, []byte(string(group)+"/"+rest), []byte("first")))
		}
	}
	for item, err := range m.ks.Scan(ctx, m.ks.All()) {
		require.NoError(t, err)
		m.order = append(m.order, string(item.Key))
	}
	return m
}

func (m *txModel) key() string { return m.order[m.rng.IntN(len(m.order))] }

func (m *txModel) step(tx *client.Tx) {
	key := m.key()
	switch m.rng.IntN(5) {
	case 0:
		m.records[key] = strings.Repeat(fmt.Sprint(m.rng.IntN(10)), m.rng.IntN(3))
		tx.Put(keyIn(m.ks, key), []byte(m.records[key]))
	case 1:
		delete(m.records, key)
		tx.Delete(keyIn(m.ks, key))
	case 2:
		item, err := tx.Get(keyIn(m.ks, key))
		if want, found := m.records[key]; found {
			require.NoError(m.t, err)
			require.Equal(m.t, key+"="+want, string(item.Key)+"="+string(item.Value))
			clear(item.Value) // the item is the caller's
		} else {
			require.ErrorIs(m.t, err, client.ErrNotFound)
		}
	default:
		m.scan(tx)
	}
}

// span returns a random span, and a function that says which keys it has.
func (m *txModel) span() (client.Span, func(string) bool) {
	from := m.key()
	to := m.key()
	kind := m.rng.IntN(3)
	switch {
	case kind == 0:
		return m.ks.All(), func(string) bool { return true }
	case kind == 1 || m.hashed:
		return m.ks.Prefix([]byte(from)), func(key string) bool { return strings.HasPrefix(key, from) }
	default:
		from, to = min(from, to), max(from, to)
		return m.ks.Span([]byte(from), []byte(to)), func(key string) bool { return from <= key && key < to }
	}
}

func (m *txModel) scan(tx *client.Tx) {
	span, contains := m.span()
	limit := m.rng.IntN(6)
	leaveAfter := 1 + m.rng.IntN(12)
	reverse := m.rng.IntN(2) == 0
	keysOnly := m.rng.IntN(3) == 0
	opts, order := []client.ReadOption{client.Limit(limit), client.PageBytes(m.rng.IntN(2) * 64)}, slices.Clone(m.order)
	if reverse {
		opts = append(opts, client.Reverse())
		slices.Reverse(order)
	}
	if keysOnly {
		opts = append(opts, client.KeysOnly())
	}
	var want, got []string
	for _, key := range order {
		if value, found := m.records[key]; found && contains(key) && len(want) < leaveAfter && (limit == 0 || len(want) < limit) {
			if keysOnly {
				value = ""
			}
			want = append(want, key+"="+value)
		}
	}
	for item, err := range tx.Scan(span, opts...) {
		require.NoError(m.t, err)
		got = append(got, string(item.Key)+"="+string(item.Value))
		clear(item.Key) // the item is the caller's
		clear(item.Value)
		if len(got) == leaveAfter {
			break
		}
	}
	require.Equal(m.t, want, got, "limit %d, left after %d, reverse %v, keys only %v", limit, leaveAfter, reverse, keysOnly)
}

// A write of somebody else repeats a transaction exactly if it is in the part of a span that the loop has passed.
func TestTransactNoticesPhantoms(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks := n.create("a", "e", "m")
		span := ks.Span([]byte("b"), []byte("y"))
		other := n.create("b")
		for name, finish := range map[string]func(*client.Tx){
			"the anchor has a part of the span": func(tx *client.Tx) { tx.Put(keyIn(ks, "z"), nil) },
			"the anchor is elsewhere":           func(tx *client.Tx) { tx.Put(keyIn(other, "k"), nil) },
			"it only reads":                     func(tx *client.Tx) { must(tx.GetMany(keyIn(other, "k"))) },
		} {
			for _, c := range []struct {
				opts            []client.ReadOption
				inside, outside string // keys of one letter; a capital letter is a delete
			}{
				{nil, "bdxDP", "ay"},
				{[]client.ReadOption{client.Limit(1)}, "bD", "ep"},
				{[]client.ReadOption{client.Limit(1), client.Reverse()}, "xP", "oDy"},
			} {
				for _, letter := range c.inside + c.outside {
					key := []byte(strings.ToLower(string(letter)))
					must(n.Transact(ctx, func(tx *client.Tx) error {
						for _, item := range must(scanned(tx, ks.All())) {
							tx.Delete(ks.Key(item.Key))
						}
						tx.Put(keyIn(ks, "d"), nil)
						tx.Put(keyIn(ks, "p"), nil)
						return nil
					}))
					runs := 0
					must(n.Transact(ctx, func(tx *client.Tx) error {
						must(scanned(tx, span, c.opts...))
						runs++
						switch {
						case runs == 1 && letter < 'a':
							must(ks.Delete(ctx, key))
						case runs == 1:
							must(ks.Put(ctx, key, nil))
						}
						finish(tx)
						return nil
					}))
					require.Equal(t, strings.ContainsRune(c.inside, letter), runs == 2, "%s: %c of %+v: %d runs", name, letter, c, runs)
				}
			}
		}
	})
}
