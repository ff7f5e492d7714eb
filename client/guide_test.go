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
	for _, page := range []string{"go-client.md", "transactions.md", "locks.md"} {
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
		require.NoError(t, db.CreateKeyspace(ctx, "customers", grouped))
		ks, customers := db.Keyspace("default"), db.Keyspace("customers")

		require.NoError(t, logIn(ctx, ks, "token", "ann"))
		for token, want := range map[string]string{"token": "ann", "unknown": "anonymous"} {
			user, err := currentUser(ctx, ks, token)
			require.NoError(t, err)
			require.Equal(t, want, user)
		}

		require.NoError(t, load(ctx, customers, map[string][]byte{"ann/cart": []byte("mug"), "ann/order/000001": []byte("tea")}))
		require.NoError(t, checkOut(ctx, customers, "ann", 2, []byte("mug")))
		require.ErrorAs(t, checkOut(ctx, customers, "ann", 2, []byte("again")), new(*client.ConditionError))
		_, err = customers.Get(ctx, []byte("ann/cart"))
		require.ErrorIs(t, err, client.ErrNotFound)
		orders, err := latestOrders(ctx, customers, "ann")
		require.NoError(t, err)
		require.Equal(t, []string{"mug", "tea"}, orders)

		from, to := customers.Key([]byte("ann/order/000001")), ks.Key([]byte("archived"))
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

// TestLocksGuide runs the code of the guide to locks.
func TestLocksGuide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, db := simnet.Context(t), locustest.New(t).DB

		require.NoError(t, publish(ctx, db, []byte("sold out")))
		report, err := db.Keyspace("default").Get(ctx, []byte("report"))
		require.NoError(t, err)
		require.Equal(t, "sold out", string(report.Value))
	})
}

// The rest of this file is the code that the guides show.

func connect(ctx context.Context, addrs []string) (*client.DB, error) {
	return client.Open(ctx, client.Options{
		Addrs:   addrs,           // one or more nodes, such as "127.0.0.1:7400"
		Timeout: 5 * time.Second, // for operations whose context has no deadline
	})
}

func logIn(ctx context.Context, logins *client.Keyspace, token, user string) error {
	_, err := logins.Put(ctx, []byte(token), []byte(user), client.TTL(30*time.Minute))
	return err
}

func currentUser(ctx context.Context, logins *client.Keyspace, token string) (string, error) {
	item, err := logins.Get(ctx, []byte(token))
	if errors.Is(err, client.ErrNotFound) { // never written, deleted or expired
		return "anonymous", nil
	}
	return string(item.Value), err
}

func claim(ctx context.Context, usernames *client.Keyspace, name, user string) (owner string, err error) {
	_, err = usernames.Put(ctx, []byte(name), []byte(user), client.IfAbsent())
	if taken, ok := errors.AsType[*client.ConditionError](err); ok {
		return string(taken.Current.Value), nil
	}
	return user, err
}

func latestOrders(ctx context.Context, customers *client.Keyspace, user string) ([]string, error) {
	var orders []string
	span := customers.Prefix([]byte(user + "/order/"))
	for item, err := range customers.Scan(ctx, span, client.Reverse(), client.Limit(10)) {
		if err != nil {
			return nil, err
		}
		orders = append(orders, string(item.Value))
	}
	return orders, nil
}

func checkOut(ctx context.Context, customers *client.Keyspace, user string, number int, order []byte) error {
	var b client.Batch
	b.Put(fmt.Appendf(nil, "%s/order/%06d", user, number), order, client.IfAbsent())
	b.Delete([]byte(user + "/cart"))
	_, err := customers.Apply(ctx, customers.Group([]byte(user+"/")), &b)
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
		usernames := c.Keyspace(t)
		_, err := claim(t.Context(), usernames, "ace", "ann")
		require.NoError(t, err)

		c.Nodes[0].Crash()
		time.Sleep(time.Minute)
		owner, err := claim(t.Context(), usernames, "ace", "bob")
		require.NoError(t, err)
		require.Equal(t, "ann", owner)
	})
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
