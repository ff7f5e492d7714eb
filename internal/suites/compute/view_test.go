//go:build integration

package compute

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// summing says which values of the keyspace "data" a view adds up.
type summing struct {
	Keys  []string
	Span  *txn.Span
	Pause time.Duration // after each record
}

func sumValues(_ context.Context, r txn.Reader, in summing) (sum int, failed error) {
	add := func(value []byte, err error) {
		n := 0
		if err == nil && value != nil {
			n, err = strconv.Atoi(string(value))
		}
		sum, failed = sum+n, errors.Join(failed, err)
		time.Sleep(in.Pause)
	}
	for _, key := range in.Keys {
		value, _, err := r.Get("data", []byte(key))
		add(value, err)
	}
	if in.Span != nil {
		for record, err := range r.Scan("data", *in.Span) {
			add(record.Value, err)
		}
	}
	return sum, failed
}

var (
	sumView   = client.NewFunc[summing, int]("sum")
	testViews = locustest.Functions(
		udf.View("sum", sumValues, udf.Tables("data")),
		udf.View("own-sum", sumValues, udf.Keyspaces("*"), udf.AsCaller()),
		udf.View("operations", func(_ context.Context, r txn.Reader, list string) (string, error) {
			results, err := txops.DoList(fulltx.ReadOnly(r), []byte(list))
			return string(results), err
		}, udf.Tables("posts", "authors", "topics")))
)

// viewWorld has three nodes in fake time, and the keyspace "data".
type viewWorld struct {
	*locustest.Cluster
	t  *testing.T
	ks *client.Keyspace
}

func withViews(t *testing.T, splitAt string, test func(*testing.T, viewWorld), options ...locustest.Option) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, append(options, locustest.Nodes(3), testViews)...)
		var o client.KeyspaceOptions
		for key := range strings.FieldsSeq(splitAt) {
			o.SplitAt = append(o.SplitAt, []byte(key))
		}
		require.NoError(t, c.DB.CreateKeyspace(t.Context(), "data", o))
		require.NoError(t, c.WaitHealthy(t.Context()))
		test(t, viewWorld{c, t, c.DB.Keyspace("data")})
	})
}

func (w viewWorld) put(key, value string, options ...client.WriteOption) {
	_, err := w.ks.Put(w.t.Context(), []byte(key), []byte(value), options...)
	require.NoError(w.t, err)
}

func (w viewWorld) sum(target client.Target, in summing) int {
	n, err := sumView.Call(w.t.Context(), target, in)
	require.NoError(w.t, err)
	return n
}

// lead moves the leases of a keyspace's ranges to some nodes.
func (w viewWorld) lead(keyspace string, nodes ...int) {
	ranges, err := w.DB.Keyspace(keyspace).Ranges(w.t.Context())
	require.NoError(w.t, err)
	for i, n := range nodes {
		require.NoError(w.t, w.DB.TransferRange(w.t.Context(), ranges[i].ID, client.StoreID(w.Nodes[n].StoreID())))
	}
}

func (w viewWorld) delayNodes(oneWay time.Duration) {
	for i, n := range w.Nodes {
		w.Link(n, w.Nodes[(i+1)%3]).Delay(oneWay)
	}
}

// entries returns the number of log entries that all nodes have proposed.
func (w viewWorld) entries() (total int) {
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return w.Dial(ctx, address)
	}}}
	for _, node := range w.Nodes {
		resp, err := web.Get("http://" + node.HTTPAddr() + "/metrics")
		require.NoError(w.t, err)
		text, err := io.ReadAll(resp.Body)
		require.NoError(w.t, errors.Join(err, resp.Body.Close()))
		n, err := strconv.Atoi(string(regexp.MustCompile(`(?m)^locus_propose_entries_total (\d+)$`).FindSubmatch(text)[1]))
		require.NoError(w.t, err)
		total += n
	}
	return total
}

// Without an entry, a call can leave nothing on a disk either.
func TestAViewOfOneRangeNeedsNoLogEntry(t *testing.T) {
	withViews(t, "", func(t *testing.T, w viewWorld) {
		w.put("a", "1")
		for _, target := range []client.Target{w.DB, w.ks.Home([]byte("a"))} {
			time.Sleep(10 * time.Second) // the range quiesces
			before := w.entries()
			for i := range 30 {
				n, err := sumView.Call(client.WithIdempotencyKey(t.Context(), fmt.Sprint(i)), target, summing{Keys: []string{"a"}, Span: &txn.Span{}})
				require.NoError(t, err)
				require.Equal(t, 2, n)
			}
			require.Equal(t, before, w.entries())
		}
	})
}

func TestAViewWakesFewOfManyRanges(t *testing.T) {
	splitAt := ""
	for i := range 70 {
		splitAt += fmt.Sprint(" ", 100+i)
	}
	withViews(t, splitAt, func(t *testing.T, w viewWorld) {
		w.put("a", "1")
		time.Sleep(10 * time.Second)
		before := w.entries()
		for range 30 {
			require.Equal(t, 1, w.sum(w.DB, summing{Keys: []string{"0", "a"}}))
		}
		require.Less(t, w.entries()-before, 10)
	})
}

func TestC19RecordsExpireInAnIdleRange(t *testing.T) {
	withViews(t, "", func(t *testing.T, w viewWorld) {
		home := w.ks.Home([]byte("a"))
		for _, in := range []summing{{Keys: []string{"a"}}, {Span: &txn.Span{}}} {
			w.put("a", "1", client.TTL(100*time.Millisecond))
			require.Equal(t, 1, w.sum(home, in))
			time.Sleep(101 * time.Millisecond)
			got, err := sumView.Do(t.Context(), home, in)
			require.NoError(t, err)
			require.Zero(t, got.Value)
			_, err = w.ks.Get(t.Context(), []byte("a"), client.AtTimestamp(got.Timestamp))
			require.ErrorIs(t, err, client.ErrNotFound)
		}
	})
}

func (w viewWorld) transfer() error {
	_, err := w.DB.Transact(w.t.Context(), func(tx *client.Tx) error {
		tx.Add(w.ks.Key([]byte("a")), -1)
		tx.Add(w.ks.Key([]byte("z")), 1)
		return nil
	})
	return err
}

// The client is nearer to the nodes than they are to each other, so its call overtakes the release of the lock.
func TestC19AViewSeesWhatALockHasYetToDeliver(t *testing.T) {
	withViews(t, "m", func(t *testing.T, w viewWorld) {
		w.lead("data", 0, 1)
		w.delayNodes(10 * time.Millisecond)
		z := []byte("z")
		for i := range 9 {
			require.NoError(t, w.transfer())
			in := []summing{{Keys: []string{"z"}}, {Span: &txn.Span{Start: z, Limit: 1}}, {Span: &txn.Span{Reverse: true, Limit: 1}}}[i%3]
			require.Equal(t, i+1, w.sum(w.ks.Home(z), in))
		}
	})
}

// Each run lasts for several transfers and inserts, so it would never pass a validation.
func TestASlowViewReadsOneSnapshotBesideWriters(t *testing.T) {
	withViews(t, "m", func(t *testing.T, w viewWorld) {
		w.delayNodes(time.Millisecond)
		all, newest := summing{Keys: []string{"a", "z"}, Pause: 30 * time.Millisecond}, summing{
			Span: &txn.Span{Start: []byte("b"), End: []byte("c"), Reverse: true, Limit: 20}, Pause: 3 * time.Millisecond,
		}
		var done [6]int
		until := time.Now().Add(time.Second)
		require.NoError(t, parallel.All(len(done), func(i int) (err error) {
			for sum := 0; err == nil && time.Now().Before(until); done[i]++ {
				switch i {
				case 4:
					err = w.transfer()
				case 5:
					_, err = w.ks.Put(t.Context(), fmt.Appendf(nil, "b%05d", done[i]), []byte("0"))
				default:
					sum, err = sumView.Call(t.Context(), []client.Target{w.DB, w.ks.Home([]byte("a"))}[i%2], []summing{all, newest}[i/2])
				}
				if sum != 0 {
					return fmt.Errorf("caller %d got the sum %d", i, sum)
				}
			}
			return err
		}))
		for i, least := range []int{6, 6, 6, 6, 50, 200} {
			require.GreaterOrEqual(t, done[i], least, "caller %d", i)
		}
	})
}

func TestAViewReadsMoreThanATransactionMay(t *testing.T) {
	withViews(t, "", func(t *testing.T, w viewWorld) {
		for i := range 5 {
			_, err := w.DB.Transact(t.Context(), func(tx *client.Tx) error {
				for j := range 5000 {
					tx.Put(w.ks.Key(fmt.Append(nil, i, j)), []byte("1"))
				}
				return nil
			})
			require.NoError(t, err)
		}
		require.Equal(t, 25000, w.sum(w.DB, summing{Span: &txn.Span{}}))
	})
}

func TestAViewIgnoresUnavailableRangesElsewhere(t *testing.T) {
	withViews(t, "m", func(t *testing.T, w viewWorld) {
		w.put("z", "1")
		require.NoError(t, w.DB.CreateKeyspace(t.Context(), "lost", client.KeyspaceOptions{Replicas: 1}))
		require.NoError(t, w.DB.CreateKeyspace(t.Context(), "data-indexes", client.KeyspaceOptions{}))
		require.NoError(t, w.WaitHealthy(t.Context()))
		ranges, err := w.DB.Keyspace("lost").Ranges(t.Context())
		require.NoError(t, err)
		for _, n := range w.Nodes {
			if n.StoreID() == uint64(ranges[0].Leaseholder) {
				n.Crash()
			}
		}
		time.Sleep(10 * time.Second)
		home, in := w.ks.Home([]byte("a")), summing{Keys: []string{"z"}}
		require.Equal(t, 1, w.sum(home, in))
		began := time.Now()
		require.Equal(t, 1, w.sum(home, in))
		require.Less(t, time.Since(began), 100*time.Millisecond)
	})
}

func TestAViewReadsItsDefinitionsTogether(t *testing.T) {
	type row struct {
		ID   int `json:"id"`
		Rank int `json:"rank"`
	}
	withViews(t, "", func(t *testing.T, w viewWorld) {
		operations, home := client.NewFunc[string, string]("operations"), w.ks.Home([]byte("a"))
		for _, name := range []string{"posts", "authors", "topics"} {
			rows := table.MustDefine[row](name, []string{"id"}, table.Index{Name: "rank", Fields: []string{"rank"}})
			require.NoError(t, tabledb.Create(t.Context(), w.DB, rows))
			require.NoError(t, tabledb.Insert(t.Context(), w.DB, rows, row{1, 1}, row{2, 2}))
			_, err := operations.Call(t.Context(), home, `[{"op":"table.list","table":"posts"}]`)
			require.NoError(t, err, "a table that the call does not read need not exist")
			require.NoError(t, w.WaitHealthy(t.Context()))
			w.lead(name, 1)
			w.lead(name+"-indexes", 2)
		}
		w.lead("data", 0)
		const roundTrip = 20 * time.Millisecond
		w.delayNodes(roundTrip / 2)
		w.ClientLink(w.Nodes[0]).Delay(roundTrip / 2)
		page := func() int {
			began := time.Now()
			got, err := operations.Call(t.Context(), home, `[{"op":"table.list","table":"posts","index":"rank","reverse":true,"limit":20},
				{"op":"table.get_many","table":"authors","keys":[[1],[2]]},{"op":"table.get_many","table":"topics","keys":[[1],[2]]}]`)
			require.NoError(t, err)
			require.Equal(t, 6, strings.Count(got, "rank"))
			return int((time.Since(began) + roundTrip/2) / roundTrip)
		}
		for range 16 { // the node learns the routes, and that the view leaves its home
			page()
		}
		require.Equal(t, 7, page())
		time.Sleep(4 * time.Second)
		require.LessOrEqual(t, page(), 8, "on idle ranges")
	})
}

func TestPermissionsOfViews(t *testing.T) {
	withViews(t, "", func(t *testing.T, w viewWorld) {
		w.put("a", "1")
		w.put("z", "secret")
		grant := func(p client.Permission, function, keyspace, prefix string) client.Grant {
			return client.Grant{Permission: p, Function: function, Keyspace: keyspace, Prefix: []byte(prefix)}
		}
		const execute, read = client.PermissionExecute, client.PermissionRead
		whole := w.User(t, "whole", grant(execute, "sum", "data", ""))
		reader := w.User(t, "reader", grant(execute, "sum", "da*", ""), grant(read, "", "data*", ""))
		part := w.User(t, "part", grant(execute, "sum", "data", "a"), grant(execute, "own-*", "data", "a"),
			grant(execute, "sum", "default", ""), grant(read, "", "data", "a"))
		home := func(key string) client.Target { return part.Keyspace("data").Home([]byte(key)) }
		for i, c := range []struct {
			target              client.Target
			view, key, failsFor string
		}{
			{whole, "sum", "a", ""},
			{whole, "sum", "z", "details are hidden"},
			{whole, "own-sum", "a", "lacks the permission"},
			{reader, "sum", "z", "secret"},
			{part, "sum", "a", `execute of function "sum" on keyspace "data"`},
			{home("a"), "sum", "a", ""},
			{home("a"), "sum", "z", "--unconfined"},
			{home("z"), "sum", "a", "lacks the permission"},
			{part, "own-sum", "a", ""},
			{part, "own-sum", "z", "lacks the permission"},
			{home("a"), "own-sum", "z", "lacks the permission"},
			{part, "own-data", "a", ""},
			{part, "own-data", "z", "lacks the permission"},
		} {
			for range 6 { // calls without a home arrive at different nodes
				_, err := client.NewFunc[summing, int](c.view).Call(t.Context(), c.target, summing{Keys: []string{c.key}})
				if c.failsFor == "" {
					require.NoError(t, err, "case %d", i)
				} else {
					require.ErrorContains(t, err, c.failsFor, "case %d", i)
				}
			}
		}
	}, locustest.Permissions(), locustest.Functions(udf.View("own-data", sumValues, udf.Keyspaces("data"), udf.AsCaller())))
}
