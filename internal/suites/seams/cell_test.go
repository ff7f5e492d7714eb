//go:build integration

package seams

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"runtime"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/udf"
)

// row is something that lives long.
type row struct {
	// name is also the name of the row's keyspace and user.
	name string
	// keyspace are the options of that keyspace. Without SplitAt, it gets the ranges of defaultSplits.
	keyspace client.KeyspaceOptions
	// functions are registered on all nodes.
	functions []udf.Function
	// grants are given to the user, who administers the row's keyspace in any case. That does not include executing
	// functions.
	grants []client.Grant
	// restricted says that the user has only those grants.
	restricted bool
	// holds says that the feature keeps a hold. That keeps the ranges of other rows from merging (rule M6), so the row
	// gets a cluster of its own in the column merge.
	holds bool
	// configure, if not nil, changes the options of each node.
	configure func(*server.Options)
	// run starts the feature, proves that it works, calls cell.event, and checks the feature's promise. It returns nil if
	// the feature went on, and otherwise the error with which it ended or paused.
	run    func(c *cell) error
	expect expectations
}

// defaultSplits put nearly all keys into ranges that a merge removes.
var defaultSplits = [][]byte{{1}, []byte("m")}

type expectations map[*column]expectation

// expectation is what a row declares for a column.
type expectation struct {
	ends      *regexp.Regexp // nil: the feature goes on
	mayGoOn   bool           // although ends is set
	senseless string
}

// goesOn expects the feature to keep its promise and to go on.
var goesOn = expectation{}

// endsWith expects the feature to end or pause with an error whose text matches a regular expression.
func endsWith(pattern string) expectation { return expectation{ends: regexp.MustCompile(pattern)} }

// goesOnOrEndsWith is for an event whose effect depends on the moment at which the feature notices it.
func goesOnOrEndsWith(pattern string) expectation {
	return expectation{ends: regexp.MustCompile(pattern), mayGoOn: true}
}

// senseless says why a cell makes no sense. The row does not run in that column.
//
//lint:ignore U1000 A row needs it only if one of its cells makes no sense.
func senseless(because string) expectation { return expectation{senseless: because} }

// cell is one row in one column. It is a require.TestingT whose failures name the cell, and end only this cell. Pass
// cell.t only to functions that need a testing.TB, such as those of simnet.
type cell struct {
	*world
	row *row
	// ctx ends when the row has returned or hangs. Its machine is world.programs.
	ctx    context.Context
	cancel context.CancelFunc
	// db is a client with the default timeout, as the row's user. The column's event hits it, and not world.admin.
	db *client.DB
	// ks is the row's keyspace, through db.
	ks *client.Keyspace
	// token is that of the row's user, and empty unless the column has permissions.
	token string

	ready, acted, done chan struct{} // closed when the row has called event, has left meanwhile, and has ended
	background         sync.WaitGroup
}

// event lets the column's event happen, and returns when it is over. Between its beginning and its end it calls
// meanwhile, which may be nil. The fields of column say what holds during that call.
func (c *cell) event(meanwhile func()) {
	close(c.ready)
	c.await(c.begun)
	if meanwhile != nil {
		meanwhile()
	}
	close(c.acted)
	c.await(c.over)
}

func (c *cell) await(step <-chan struct{}) {
	select {
	case <-step:
	case <-c.ctx.Done():
		runtime.Goexit()
	}
}

// open returns another client like cell.db, which is closed when the test ends.
func (c *cell) open() *client.DB {
	o := client.Options{Addrs: c.cluster.Addrs()}
	if c.column.permissions {
		o.TLSFiles.CA, o.Token = c.cluster.CA(), client.StaticToken(c.token)
	}
	db, err := client.Open(c.ctx, o)
	require.NoError(c, err)
	c.t.Cleanup(func() { assert.NoError(c, db.Close()) })
	return db
}

// adminKeyspace returns the row's keyspace through world.admin. Call it again after the event.
func (c *cell) adminKeyspace() *client.Keyspace { return c.admin().Keyspace(c.row.name) }

// put writes to the row's keyspace as the administrator.
func (c *cell) put(key, value string) {
	_, err := c.adminKeyspace().Put(c.ctx, []byte(key), []byte(value))
	require.NoError(c, err)
}

// get reads from the row's keyspace as the administrator. A missing key has the empty value.
func (c *cell) get(key string) string {
	item, err := c.adminKeyspace().Get(c.ctx, []byte(key))
	if !errors.Is(err, client.ErrNotFound) {
		require.NoError(c, err)
	}
	return string(item.Value)
}

// spawn runs f in a goroutine, which must return when cell.ctx ends. The channel receives its result.
func (c *cell) spawn(f func() error) <-chan error {
	result := make(chan error, 1)
	c.background.Go(func() { result <- f() })
	return result
}

// eventually waits until a condition holds, and fails the cell if that takes too long.
func (c *cell) eventually(what string, holds func() bool) {
	c.t.Helper()
	for deadline := time.Now().Add(patience / 2); !holds(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) || c.ctx.Err() != nil {
			c.Errorf("waited in vain until %s", what)
			c.FailNow()
		}
	}
}

// Errorf implements require.TestingT.
func (c *cell) Errorf(format string, args ...any) {
	c.t.Helper()
	c.t.Errorf("%s: %s", c, fmt.Sprintf(format, args...))
}

// FailNow implements require.TestingT.
func (c *cell) FailNow() { runtime.Goexit() }

func (c *cell) String() string { return fmt.Sprintf("cell %s/%s", c.row.name, c.column.name) }

// run runs the row, and compares its outcome with the expectation.
func (c *cell) run() {
	defer close(c.done)
	defer c.background.Wait()
	defer c.cancel()
	err := c.row.run(c)
	switch want := c.row.expect[c.column].ends; {
	case !closed(c.acted):
		c.Errorf("returned before the event: %v", err)
	case c.ctx.Err() != nil: // the row hung, which is reported already
	case want == nil && err != nil:
		c.Errorf("should go on, but ended with: %v", err)
	case want != nil && err == nil && !c.row.expect[c.column].mayGoOn:
		c.Errorf("should end with an error that matches %q, but went on", want)
	case err != nil && !want.MatchString(err.Error()):
		c.Errorf("should end with an error that matches %q, but ended with: %v", want, err)
	case err != nil:
		c.t.Logf("%s: ended with: %v", c, err)
	default:
		c.t.Logf("%s: went on", c)
	}
}

func closed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}
