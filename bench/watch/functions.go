package watch

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/locuskv/locus/bench/functions/native"
	"github.com/locuskv/locus/bench/load/feedload"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/retry"
)

// The rows of functions. Each operation of each ends in the same work: one is added to the counter of a group.
const (
	calls    = "calls"
	triggers = "triggers"
	tasks    = "tasks"
	messages = "messages"
)

const (
	groups = 1000
	// lookEvery is the time between two looks at the counters, after the last operation.
	lookEvery = 20 * time.Millisecond
)

var (
	add       = client.NewFunc[*struct{}, int64](native.Add)
	addBySend = client.NewFunc[string, int64](native.AddBySend)
)

func groupName(n int64) string { return fmt.Sprintf("%03d", n%groups) }

func counterKey(n int64) []byte { return []byte(groupName(n) + native.CounterKey) }

// functionTurn measures a row of functions in new keyspaces, from the first operation until the counters have all additions.
func (m *measurement) functionTurn(ctx context.Context, row string) (r feedload.Result, err error) {
	ctx, cancel := context.WithTimeout(ctx, m.o.Duration+feedload.Patience)
	defer cancel()
	counters, err := m.newKeyspace(ctx)
	if err != nil {
		return r, err
	}
	op, err := m.operation(ctx, row, counters)
	if err != nil {
		return r, err
	}
	m.awaitQuiet(ctx)
	begun := time.Now()
	n, err := feedload.Drive(ctx, m.o.Clients, m.o.Duration, op)
	// Reading all counters takes CPU time from the nodes, so it begins when the counter of the last operation is complete.
	if err == nil {
		err = awaitSum(ctx, counters, [][]byte{counterKey(n - 1)}, (n-1)/groups+1)
	}
	if err == nil {
		err = awaitSum(ctx, counters, allCounters(), n)
	}
	r = feedload.Since(begun, n)
	if err != nil {
		return r, err
	}
	return r, m.dropKeyspaces(ctx) // so that no trigger and no expiring record disturbs later turns
}

// operation prepares a row, and returns its n-th operation.
func (m *measurement) operation(ctx context.Context, row string, ks *client.Keyspace) (func(context.Context, int64) error, error) {
	switch row {
	case triggers:
		_, err := m.db.CreateTrigger(ctx, ks.Name(), client.Trigger{On: ks.All(), Run: native.AddChange})
		return func(ctx context.Context, n int64) error {
			_, err := ks.Put(ctx, fmt.Appendf(nil, "%s/%d", groupName(n), n), []byte("1"))
			return err
		}, err
	case tasks:
		return func(ctx context.Context, n int64) error {
			_, err := add.Later(ctx, ks.Group(counterKey(n)), nil)
			return err
		}, nil
	case messages:
		from, err := m.newKeyspace(ctx)
		return func(ctx context.Context, n int64) error {
			_, err := addBySend.Call(ctx, from.Key(counterKey(n)), ks.Name())
			return err
		}, err
	}
	return func(ctx context.Context, n int64) error {
		_, err := add.Call(ctx, ks.Group(counterKey(n)), nil)
		return err
	}, nil
}

// newKeyspace creates a keyspace for one turn.
func (m *measurement) newKeyspace(ctx context.Context) (*client.Keyspace, error) {
	o := client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '/', Depth: 1}}
	for i := 1; i < m.o.Ranges; i++ {
		o.SplitAt = append(o.SplitAt, []byte(groupName(int64(i*groups/m.o.Ranges))+"/"))
	}
	m.keyspaces++
	name := fmt.Sprintf("counters-%d", m.keyspaces)
	m.temporary = append(m.temporary, name)
	return m.db.Keyspace(name), m.create(ctx, name, o)
}

func (m *measurement) dropKeyspaces(ctx context.Context) error {
	for _, name := range m.temporary {
		if err := m.db.DropKeyspace(ctx, name); err != nil {
			return err
		}
	}
	m.temporary = nil
	return nil
}

func allCounters() (keys [][]byte) {
	for i := range int64(groups) {
		keys = append(keys, counterKey(i))
	}
	return keys
}

// awaitSum waits until some counters add up to n, and fails if they exceed it.
func awaitSum(ctx context.Context, ks *client.Keyspace, keys [][]byte, n int64) error {
	for sum := int64(0); ; {
		items, err := ks.GetMany(ctx, keys)
		if err == nil {
			sum, err = sumOf(items)
		}
		switch {
		case err == nil && sum == n:
			return nil
		case err == nil && sum > n:
			return fmt.Errorf("the counters have %d additions after %d operations", sum, n)
		case err == nil:
			err = retry.Sleep(ctx, lookEvery)
		}
		if err != nil {
			return fmt.Errorf("the counters have %d of %d additions: %w", sum, n, err)
		}
	}
}

func sumOf(items []client.Item) (sum int64, _ error) {
	for _, item := range items {
		if item.Value == nil {
			continue
		}
		n, err := strconv.ParseInt(string(item.Value), 10, 64)
		if err != nil {
			return sum, err
		}
		sum += n
	}
	return sum, nil
}
