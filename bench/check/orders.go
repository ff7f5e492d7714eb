package check

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/bench/functions/native"
	"github.com/locuskv/locus/client"
)

// The keyspace of the orders has amounts under "o05/…", the sum of each such group, and under "s000123/" a mark for each
// message. The message adds 1 to "m000123/n" in native.EffectKeyspace, and a task adds 1 to "t000123/n".
const (
	orderKeyspace = "check-orders"
	orderGroups   = 8
	// maxOrders is the approximate maximum of transactions, and of tasks, in a run. Their effects must fit maxCopied.
	maxOrders = 5000
	// maxTaskDelay also bounds the short TTLs of amounts.
	maxTaskDelay = 2 * time.Second
)

// orders is a workload whose effects show whether a restore continues triggers, tasks and messages exactly once.
type orders struct {
	load   *Load
	pause  time.Duration // between the operations of a goroutine
	newest atomic.Uint64 // timestamp of the last acknowledged transaction
	tasks  []interval    // one goroutine appends to it
}

// interval bounds the timestamp at which a task was created, if it was.
type interval struct{ after, until client.Timestamp }

var addOne = client.NewFunc[*struct{}, int64](native.Add)

// startOrders adds the workload to a run of the given length.
func (l *Load) startOrders(ctx context.Context, length time.Duration) (*orders, error) {
	for name, splitAt := range map[string]string{orderKeyspace: "o04/", native.EffectKeyspace: "t/"} {
		o := client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '/', Depth: 1}, SplitAt: [][]byte{[]byte(splitAt)}}
		if err := l.admin.CreateKeyspace(ctx, name, o); err != nil {
			return nil, err
		}
	}
	amounts := l.admin.Keyspace(orderKeyspace).Span([]byte("o/"), []byte("p/"))
	if _, err := l.admin.CreateTrigger(ctx, "check-totals", client.Trigger{On: amounts, Run: native.TotalChange, Previous: true, Expiries: true}); err != nil {
		return nil, err
	}
	o := &orders{load: l, pause: max(length/maxOrders, 20*time.Millisecond)}
	l.run(o.order, 0)
	l.run(o.schedule, 0)
	return o, nil
}

// order changes an amount and sends a message, in one transaction.
func (o *orders) order(ctx context.Context, _, n int, rng *rand.Rand) {
	defer o.load.sleep(o.pause)
	db := o.load.clients[0].db
	ks := db.Keyspace(orderKeyspace)
	group := rng.IntN(orderGroups)
	amount := strconv.AppendInt(nil, 1+rng.Int64N(1000), 10)
	key := ks.Key(fmt.Appendf(nil, "o%02d/%d", group, rng.IntN(4)))
	kind := rng.IntN(8)
	ttl := time.Duration(1 + rng.Int64N(int64(maxTaskDelay)))
	at, err := db.Transact(ctx, func(tx *client.Tx) error {
		switch kind {
		case 0:
			tx.Delete(key)
		case 1: // the key is new, because a record that is overwritten after its expiry causes no event
			tx.Put(ks.Key(fmt.Appendf(nil, "o%02d/brief%d", group, n)), amount, client.TTL(ttl))
		case 2:
			tx.Put(key, amount, client.TTL(24*time.Hour))
		default:
			tx.Put(key, amount)
		}
		tx.Put(ks.Key(fmt.Appendf(nil, "s%06d/", n)), []byte("0"))
		addOne.Send(tx, db.Keyspace(native.EffectKeyspace).Key(fmt.Appendf(nil, "m%06d/", n)), nil)
		return nil
	})
	if o.load.outcomeOf("an order", err) == acknowledged {
		o.newest.Store(uint64(at))
	}
}

// schedule creates a task.
func (o *orders) schedule(ctx context.Context, _, n int, rng *rand.Rand) {
	defer o.load.sleep(o.pause)
	db := o.load.clients[0].db
	created := interval{after: client.Timestamp(db.Token()), until: math.MaxUint64}
	key := db.Keyspace(native.EffectKeyspace).Key(fmt.Appendf(nil, "t%06d/", n))
	if _, err := addOne.Later(ctx, key, nil, client.Delay(time.Duration(rng.Int64N(int64(maxTaskDelay))))); err == nil {
		created.until = client.Timestamp(db.Token())
	} else {
		o.load.errors.add("creating a task", err)
	}
	o.tasks = append(o.tasks, created)
}

// split splits the range of an amount or of an effect. That fails while nodes are down.
func (o *orders) split(ctx context.Context, rng *rand.Rand) {
	name, key := orderKeyspace, fmt.Sprintf("o%02d/", rng.IntN(orderGroups))
	if rng.IntN(2) == 0 {
		name, key = native.EffectKeyspace, fmt.Sprintf("%c%06d/", "mt"[rng.IntN(2)], rng.IntN(maxOrders/4))
	}
	if _, err := o.load.admin.Keyspace(name).Split(ctx, []byte(key)); err != nil && !errors.Is(err, context.Canceled) {
		o.load.errors.add("split for orders", err)
	}
}

// judge checks a cluster that was restored to a moment. It returns the number of tasks and messages that have taken effect,
// and how many of them had not at that moment. REQUIRES: the load has stopped.
func (o *orders) judge(ctx context.Context, db *client.DB, m *moment) (effects, pending int64, err error) {
	for task, err := range db.Keyspace(native.EffectKeyspace).Tasks(ctx, false) {
		if err != nil {
			return 0, 0, err
		}
		if task.State != client.TaskDone { // it may be one too many
			return 0, 0, violates("", "the task on %s is %s: %v", task.Key, task.State, task.Err)
		}
	}
	s, err := db.Snapshot(ctx)
	if err != nil {
		return 0, 0, err
	}
	now := &moment{keyspaces: make(map[string]map[string]copied)}
	for _, name := range []string{orderKeyspace, native.EffectKeyspace} {
		if err := now.read(ctx, name, s.Keyspace(name)); err != nil {
			return 0, 0, err
		}
	}
	for key := range now.keyspaces[native.EffectKeyspace] {
		if key[0] == 'm' || key[0] == 't' {
			effects++
			if m.keyspaces[native.EffectKeyspace][key].value == "" {
				pending++
			}
		}
	}
	return effects, pending, judgeOrders(now.keyspaces[orderKeyspace], now.keyspaces[native.EffectKeyspace], o.tasks, m.at)
}

// judgeOrders checks that the sums equal their amounts, and that the messages and tasks up to a timestamp, and no others, have
// taken effect once.
func judgeOrders(orders, effects map[string]copied, tasks []interval, at client.Timestamp) error {
	number := func(c copied) int64 {
		n, _ := strconv.ParseInt(c.value, 10, 64) // 0 if there is none
		return n
	}
	sums, want := make(map[string]int64), map[string]int64{native.TotalKey: 0}
	for key, c := range orders {
		group, _, _ := strings.Cut(key, "/")
		if key[0] == 's' {
			want["m"+group[1:]+native.CounterKey] = 1
		} else if key[0] == 'o' && key != group+native.CounterKey {
			sums[group] += number(c)
			want[native.TotalKey] += number(c)
		}
	}
	for i := range orderGroups {
		group := fmt.Sprintf("o%02d", i)
		if got := number(orders[group+native.CounterKey]); got != sums[group] {
			return violates("", "the trigger's sum of %s is %d, and its amounts add up to %d", group, got, sums[group])
		}
	}
	for n, created := range tasks {
		key := fmt.Sprintf("t%06d%s", n, native.CounterKey)
		if _, ran := effects[key]; created.until <= at || ran && created.after <= at {
			want[key] = 1
		}
	}
	for key := range effects {
		if _, wanted := want[key]; !wanted && key != restKey {
			return violates("", "a task or a message from after the moment has written %s:%s", native.EffectKeyspace, key)
		}
	}
	for key, n := range want {
		if got := number(effects[key]); got != n {
			return violates("", "tasks or messages have made %s:%s %d instead of %d", native.EffectKeyspace, key, got, n)
		}
	}
	return nil
}
