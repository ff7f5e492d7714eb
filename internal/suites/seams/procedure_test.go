//go:build integration

package seams

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// procedureRow is a program that keeps calling a procedure, which appends the call's number to two logs in its home
// range. An odd number also goes to a log in another range, so the calls alternate between the sequencer and the
// transaction loop. It promises that a call takes effect atomically and at most once, exactly once if it succeeds, and
// not if it is refused.
var procedureRow = &row{
	name: "procedure",
	functions: []udf.Function{udf.Inline(udf.Procedure("append-twice", func(ctx context.Context, tx txn.Tx, n int) (appended, error) {
		for _, key := range []string{"a", "b", "z"}[:2+n%2] {
			log, _, err := tx.Get("procedure", []byte(key))
			if err == nil {
				err = tx.Put("procedure", []byte(key), fmt.Appendf(nil, "%s%d ", log, n))
			}
			if err != nil {
				return appended{}, err
			}
		}
		return appended{n, uint64(udf.CallInfo(ctx).Timestamp)}, nil
	}, udf.Keyspaces("procedure")))},
	grants: []client.Grant{{Permission: client.PermissionExecute, Keyspace: "procedure", Function: "append-twice"}},
	run:    runProcedure,
	expect: expectations{
		restore:       goesOn,
		rename:        goesOn,
		recreate:      goesOn,
		flush:         goesOn,
		recovery:      goesOn,
		rebuild:       endsWith("cluster was replaced"),
		fullDisk:      goesOn,
		quota:         goesOn,
		rateLimit:     goesOn,
		revokedGrant:  endsWith("lacks the permission"),
		expiredToken:  endsWith("expired"),
		endedActivity: goesOn,
		merge:         goesOn,
		erasure:       goesOn,
		dayApart:      goesOn,
	},
}

// appended is the result of the procedure. A run at home begins one tick before its commit.
type appended struct {
	Number int
	Began  uint64
}

func runProcedure(c *cell) error {
	appendTwice := client.NewFunc[int, appended]("append-twice")
	var outcomes []error // by number
	atHome := 0
	call := func() error {
		n := len(outcomes)
		got, err := appendTwice.Do(c.ctx, c.ks.Home([]byte("a")), n)
		outcomes = append(outcomes, err)
		if err == nil && got.Value.Number != n {
			c.Errorf("call %d got the result of call %d", n, got.Value.Number)
		}
		if err == nil && got.Value.Began+1 == uint64(got.Timestamp) {
			atHome++
		}
		return err
	}
	require.NoError(c, call())
	require.Equal(c, 1, atHome)
	var caller <-chan error
	c.event(func() { caller = c.keepDoing(call) })
	ended := <-caller

	log := c.get("a")
	require.Equal(c, log, c.get("b"))
	logged := strings.Fields(log)
	odd := slices.DeleteFunc(slices.Clone(logged), func(n string) bool { return n[len(n)-1]%2 == 0 })
	require.Equal(c, odd, strings.Fields(c.get("z")))
	require.Len(c, slices.Compact(slices.Sorted(slices.Values(logged))), len(logged), "a call took effect twice: %s", log)
	// The event may have taken back calls, but none that followed one that it has left.
	mayBeLost := c.column.empties
	for n, err := range outcomes {
		switch found := slices.Contains(logged, strconv.Itoa(n)); {
		case errors.As(err, new(*client.AmbiguousError)):
		case err != nil:
			require.False(c, found, "call %d took effect although it failed with: %v", n, err)
		case found:
			mayBeLost = n == 0 && c.column.rewinds
		default:
			require.True(c, mayBeLost && (ended != nil || n < len(outcomes)-1), "call %d is missing from: %s", n, log)
		}
	}
	return ended
}

// keepDoing starts a program that repeats an operation while the event ends. It stops after the first success that began
// after the event, or with an error that is not a passing one. Call it in meanwhile.
func (c *cell) keepDoing(operation func() error) <-chan error {
	pause := 10 * time.Millisecond // so that operations meet the moment at which a keyspace is replaced
	if c.column == recovery || !c.column.rewinds && !c.column.empties {
		pause = 5 * time.Second
	}
	return c.spawn(func() error {
		for over := c.over; ; {
			last, err := closed(c.over), operation()
			if last && err == nil || err != nil && !c.passes(err) {
				return err
			}
			if last {
				over, pause = nil, time.Second
			}
			select {
			case <-time.After(pause):
			case <-over:
			case <-c.ctx.Done():
				return c.ctx.Err()
			}
		}
	})
}

// passes reports whether an error truthfully names something that the event causes for a while.
func (c *cell) passes(err error) bool {
	unanswered := errors.Is(err, context.DeadlineExceeded) || errors.As(err, new(*client.UnavailableError)) ||
		errors.As(err, new(*client.AmbiguousError))
	switch c.column {
	case fullDisk, quota:
		return errors.As(err, new(*client.DiskFullError))
	case rateLimit:
		return errors.As(err, new(*client.OverloadedError))
	case recreate:
		return errors.As(err, new(*client.KeyspaceNotFoundError))
	case recovery, rebuild, dayApart:
		return unanswered
	}
	return false
}
