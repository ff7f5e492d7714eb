package client_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/lock"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
)

var goBlock = regexp.MustCompile("(?s)```go\n(.*?)```")

// TestClientGuideShowsTestedCode checks that every Go block of the guides to the client and its libraries appears
// verbatim in this file, or in the main function of examples/square.
func TestClientGuideShowsTestedCode(t *testing.T) {
	source, err := os.ReadFile("guide_test.go")
	require.NoError(t, err)
	square, err := os.ReadFile("../examples/square/main.go")
	require.NoError(t, err)
	source = append(source, strings.ReplaceAll(string(square), "\n\t", "\n")...)
	for _, page := range []string{"go-client.md", "transactions.md", "tables.md", "locks.md", "queues.md"} {
		guide, err := os.ReadFile("../docs/guide/" + page)
		require.NoError(t, err)
		blocks := goBlock.FindAllStringSubmatch(string(guide), -1)
		require.NotEmpty(t, blocks, page)
		for _, m := range blocks {
			if !strings.Contains(string(source), m[1]) {
				t.Errorf("this block of guide/%s is not in guide_test.go:\n%s", page, m[1])
			}
		}
	}
}

// TestClientGuide runs the code of the client guide against a node.
func TestClientGuide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := simnet.Context(t)
		db, err := connect(ctx, locustest.New(t, locustest.Functions(functions.All()...)).Addrs())
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, db.Close()) })
		grouped := client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '/', Depth: 1}}
		require.NoError(t, db.CreateKeyspace(ctx, "shop", grouped))
		ks, shop := db.Keyspace("default"), db.Keyspace("shop")

		require.NoError(t, logIn(ctx, ks, "token", "ann"))
		for token, want := range map[string]string{"token": "ann", "unknown": "anonymous"} {
			user, err := currentUser(ctx, ks, token)
			require.NoError(t, err)
			require.Equal(t, want, user)
		}

		require.NoError(t, load(ctx, shop, map[string][]byte{"ann/cart": []byte("mug"), "ann/order/000001": []byte("tea")}))
		require.NoError(t, checkOut(ctx, shop, "ann", 2, []byte("mug")))
		require.ErrorAs(t, checkOut(ctx, shop, "ann", 2, []byte("again")), new(*client.ConditionError))
		_, err = shop.Get(ctx, []byte("ann/cart"))
		require.ErrorIs(t, err, client.ErrNotFound)
		orders, err := latestOrders(ctx, shop, "ann")
		require.NoError(t, err)
		require.Equal(t, []string{"mug", "tea"}, orders)

		from, to := shop.Key([]byte("ann/order/000001")), ks.Key([]byte("archived"))
		require.NoError(t, move(ctx, db, from, to))
		require.ErrorIs(t, move(ctx, db, from, to), client.ErrNotFound)
		archived, err := ks.Get(ctx, []byte("archived"))
		require.NoError(t, err)
		require.Equal(t, "tea", string(archived.Value))

		for before := range int64(2) {
			visits, err := countVisit(ctx, ks, "/home")
			require.NoError(t, err)
			require.Equal(t, before+1, visits)
		}
	})
}

// TestLibraryGuides runs the code of the guides to tables, locks and queues.
func TestLibraryGuides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, db := simnet.Context(t), locustest.New(t).DB

		require.NoError(t, tabledb.Create(ctx, db, seats))
		require.NoError(t, sell(ctx, db, Seat{"acme", "A1", new("ann")}))
		require.ErrorAs(t, sell(ctx, db, Seat{"acme", "A1", new("bob")}), new(*table.DuplicateError))

		require.NoError(t, publish(ctx, db, []byte("sold out")))

		require.NoError(t, queue.CreateKeyspace(ctx, db, "shop"))
		mail, err := queue.Open(ctx, db, "shop", "mail", queue.Options{})
		require.NoError(t, err)
		defer mail.Close()
		_, err = mail.Enqueue(ctx, []byte("ann@example.com"))
		require.NoError(t, err)
		working, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		require.ErrorIs(t, countMail(working, db), context.DeadlineExceeded)

		for key, want := range map[string]string{"report": "sold out", "ann@example.com": "1"} {
			item, err := db.Keyspace("default").Get(ctx, []byte(key))
			require.NoError(t, err)
			require.Equal(t, want, string(item.Value))
		}
	})
}

// The rest of this file is the code that the guides show.

func connect(ctx context.Context, addrs []string) (*client.DB, error) {
	return client.Open(ctx, client.Options{
		Addrs:   addrs,           // one or more nodes, such as "127.0.0.1:7400"
		Timeout: 5 * time.Second, // for operations whose context has no deadline
	})
}

func logIn(ctx context.Context, sessions *client.Keyspace, token, user string) error {
	_, err := sessions.Put(ctx, []byte(token), []byte(user), client.TTL(30*time.Minute))
	return err
}

func currentUser(ctx context.Context, sessions *client.Keyspace, token string) (string, error) {
	item, err := sessions.Get(ctx, []byte(token))
	if errors.Is(err, client.ErrNotFound) { // never written, deleted or expired
		return "anonymous", nil
	}
	return string(item.Value), err
}

func claim(ctx context.Context, seats *client.Keyspace, seat, user string) (owner string, err error) {
	_, err = seats.Put(ctx, []byte(seat), []byte(user), client.IfAbsent())
	if taken, ok := errors.AsType[*client.ConditionError](err); ok {
		return string(taken.Current.Value), nil
	}
	return user, err
}

func latestOrders(ctx context.Context, shop *client.Keyspace, user string) ([]string, error) {
	var orders []string
	span := shop.Prefix([]byte(user + "/order/"))
	for item, err := range shop.Scan(ctx, span, client.Reverse(), client.Limit(10)) {
		if err != nil {
			return nil, err
		}
		orders = append(orders, string(item.Value))
	}
	return orders, nil
}

func checkOut(ctx context.Context, shop *client.Keyspace, user string, number int, order []byte) error {
	var b client.Batch
	b.Put(fmt.Appendf(nil, "%s/order/%06d", user, number), order, client.IfAbsent())
	b.Delete([]byte(user + "/cart"))
	_, err := shop.Apply(ctx, shop.Group([]byte(user+"/")), &b)
	return err
}

func move(ctx context.Context, db *client.DB, from, to client.Key) error {
	_, err := db.Transact(ctx, func(tx *client.Tx) error {
		item, err := tx.Get(from)
		if err != nil {
			return err // nothing is written
		}
		tx.Delete(from)
		tx.Put(to, item.Value)
		return nil
	})
	return err
}

func load(ctx context.Context, ks *client.Keyspace, records map[string][]byte) error {
	w := ks.BulkWriter(ctx, client.BulkOptions{})
	for key, value := range records {
		if w.Put([]byte(key), value) != nil {
			break // Close returns the error
		}
	}
	return w.Close()
}

var counter = client.NewFunc[int64, int64]("counter")

func countVisit(ctx context.Context, ks *client.Keyspace, url string) (int64, error) {
	return counter.Call(ctx, ks.Key([]byte(url)), 1)
}

func TestClaimSurvivesACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		seats := c.Keyspace(t)
		_, err := claim(t.Context(), seats, "12A", "ann")
		require.NoError(t, err)

		c.Nodes[0].Crash()
		time.Sleep(time.Minute)
		owner, err := claim(t.Context(), seats, "12A", "bob")
		require.NoError(t, err)
		require.Equal(t, "ann", owner)
	})
}

type Seat struct {
	Tenant string  `json:"tenant"`
	Seat   string  `json:"seat"`
	Buyer  *string `json:"buyer"`
}

var seats = table.MustDefine[Seat]("box:seats", []string{"tenant", "seat"},
	table.Index{Name: "by-buyer", Fields: []string{"tenant", "buyer"}, Sparse: true})

func sell(ctx context.Context, db *client.DB, s Seat) error {
	_, err := db.Transact(ctx, func(tx *client.Tx) error { return seats.Insert(tx.Portable(), s) })
	return err // a *table.DuplicateError if the seat exists
}

func publish(ctx context.Context, db *client.DB, report []byte) error {
	ks := db.Keyspace("default")
	lease, err := lock.NewMutex(ks, "report", lock.Options{}).Lock(ctx)
	if err != nil {
		return err
	}
	defer lease.Unlock(ctx)

	// The lease's context ends when the lock may be lost.
	_, err = db.Transact(lease.Context(), func(tx *client.Tx) error {
		tx.Put(ks.Key([]byte("report")), report)
		return lease.Require(tx.Portable()) // commits only while the lock is held
	})
	return err
}

func countMail(ctx context.Context, db *client.DB) error {
	q, err := queue.Open(ctx, db, "shop", "mail", queue.Options{})
	if err != nil {
		return err
	}
	defer q.Close()
	return q.Work(ctx, func(ctx context.Context, job *queue.Job) error {
		_, err := db.Transact(ctx, func(tx *client.Tx) error {
			tx.Add(db.Keyspace("default").Key(job.Payload), 1)
			return job.AckTx(tx.Portable())
		})
		return err
	})
}
