package check

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/bench/functions/native"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
)

// FunctionsFlag is the argument of "locus start" that gives a node the functions of the workloads for events.
const FunctionsFlag = "--bench-functions"

// The keyspaces of events, beside native.TallyKeyspace.
const (
	watchedKeyspace = "check-watched"
	windowKeyspace  = "check-windows"
)

const (
	// watchedKeys is the number of keys that are written, two in each group. They are few, so that their changes follow each
	// other closely.
	watchedKeys = 48
	// leastBetweenChanges is the minimum time between a client's writes of watched keys. Each causes about five entries, and
	// they must not crowd out the other workloads.
	leastBetweenChanges = 10 * time.Millisecond
	// A put counts in two windows.
	windowSize, windowSlide = 2 * time.Second, time.Second
	// tickKey is the key of the schedule, in native.TallyKeyspace. It sorts among the tallies, so that splits reach its range.
	tickKey = "m/tick"
	// sampleEvery is the time between two looks at the schedule's status.
	sampleEvery = 300 * time.Millisecond
)

// watchedKey returns the i-th of the watched keys, which are in the order of i.
func watchedKey(i int) string { return fmt.Sprintf("%c/k%d", 'a'+i/2, i%2) }

// watchedValue returns the value of the put with a number, and nil for a delete, whose number is 0.
func watchedValue(n int64) []byte {
	if n == 0 {
		return nil
	}
	return fmt.Appendf(nil, `{"n":%d,"kind":%q}`, n, kindOf(n))
}

// kindOf returns the group of a put in the window job. Each group has puts in all ranges.
func kindOf(n int64) string { return [...]string{"even", "odd"}[n%2] }

// events is the workloads for change feeds, triggers, schedules and windows, and a record of what they were told. It stays in
// memory like the rest of the load, and is bounded in the same way: the clients of long runs write more slowly.
type events struct {
	load                      *Load
	watched, tallies, windows *client.Keyspace
	trigger, schedule, window *client.Job
	// watchers go on after Load.Stop, until they have delivered everything. The first never stops and sees all keys.
	watchers []*watcher
	receiver *receiver // its watcher is the last of watchers
	watching sync.WaitGroup
	puts     atomic.Int64 // the number of the last put

	mu struct {
		sync.Mutex
		writes  []write
		samples []sample
	}
}

// write is what a client knows about its write of a watched key.
type write struct {
	key       int
	n         int64  // 0: a delete
	timestamp uint64 // 0 unless acknowledged
	outcome   outcome
}

// sample is a status of the schedule: it was due so many times, the last time at last.
type sample struct {
	runs uint64
	last time.Time
}

// StartEvents adds the workloads for events to a load. If the cluster has no events, it adds nothing, and Verdict.Events says
// why. REQUIRES: the nodes were started with FunctionsFlag, and no fault has been injected yet.
func (l *Load) StartEvents(ctx context.Context) error {
	s, err := l.admin.Status(ctx)
	if err != nil {
		return err
	}
	if at := max(version.First, version.Number(s.Upgrade.Version)); at < version.Events {
		l.noEvents = fmt.Sprintf("the cluster is at version %d, and events need version %d", at, version.Events)
		return nil
	}
	db := l.admin
	e := &events{load: l, watched: db.Keyspace(watchedKeyspace), tallies: db.Keyspace(native.TallyKeyspace), windows: db.Keyspace(windowKeyspace)}
	l.events = e
	if err := e.create(ctx); err != nil {
		return fmt.Errorf("creating the jobs for events: %w", err)
	}
	if err := e.startWatchers(); err != nil {
		return err
	}
	if err := e.startSink(ctx); err != nil {
		return err
	}
	for i, w := range l.clients {
		l.run(w.change, i)
	}
	l.run(e.sampleSchedule, 0)
	return nil
}

// create creates the keyspaces and the jobs. The two counts of a trigger have ranges with different bounds.
func (e *events) create(ctx context.Context) (err error) {
	db := e.load.admin
	for ks, splitAt := range map[*client.Keyspace][][]byte{
		e.watched: {[]byte("i/"), []byte("q/")}, e.tallies: {[]byte("l/")}, e.windows: {[]byte("odd/")},
	} {
		o := client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '/', Depth: 1}, SplitAt: splitAt}
		if err := db.CreateKeyspace(ctx, ks.Name(), o); err != nil {
			return err
		}
	}
	if e.trigger, err = db.CreateTrigger(ctx, "check-trigger", client.Trigger{On: e.watched.All(), Run: native.TallyChange}); err != nil {
		return err
	}
	e.schedule, err = db.CreateSchedule(ctx, "check-schedule", client.Schedule{
		Cron: "* * * * * *", Run: native.Tick, Key: e.tallies.Key([]byte(tickKey)),
	})
	if err != nil {
		return err
	}
	e.window, err = db.CreateWindow(ctx, "check-window", client.Window{
		On: e.watched.All(), Into: e.windows, Size: windowSize, Slide: windowSlide,
		Query: client.Query{GroupBy: []string{"kind"}, Aggregates: []string{"count() as puts", "sum(n) as sum"}},
	})
	return err
}

// change writes a watched key. One time in four it writes the key twice at once, which often gives both writes one timestamp.
func (w *worker) change(ctx context.Context, _, _ int, rng *rand.Rand) {
	e, key := w.load.events, rng.IntN(watchedKeys)
	var wg sync.WaitGroup
	for range 1 + rng.IntN(4)/3 {
		x := write{key: key}
		if rng.IntN(8) > 0 {
			x.n = e.puts.Add(1)
		}
		wg.Go(func() { e.write(ctx, w.db.Keyspace(watchedKeyspace), x) })
	}
	wg.Wait()
	w.load.sleep(leastBetweenChanges)
}

func (e *events) write(ctx context.Context, ks *client.Keyspace, x write) {
	var ts client.Timestamp
	var err error
	key := []byte(watchedKey(x.key))
	if x.n == 0 {
		ts, err = ks.Delete(ctx, key)
	} else {
		ts, err = ks.Put(ctx, key, watchedValue(x.n))
	}
	x.timestamp, x.outcome = uint64(ts), e.load.outcomeOf("write of a watched key", err)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.writes = append(e.mu.writes, x)
}

// sampleSchedule records the status of the schedule, if it is new.
func (e *events) sampleSchedule(ctx context.Context, _, _ int, _ *rand.Rand) {
	defer e.load.sleep(sampleEvery)
	s, err := e.schedule.Status(ctx)
	if err != nil {
		e.load.errors.add("status of the schedule", err)
		return
	}
	e.addSample(s)
}

func (e *events) addSample(s client.JobStatus) {
	e.mu.Lock()
	defer e.mu.Unlock()
	x, n := sample{s.Visited, s.Frontier.Time()}, len(e.mu.samples)
	if s.Visited > 0 && s.Frontier != 0 && (n == 0 || e.mu.samples[n-1] != x) {
		e.mu.samples = append(e.mu.samples, x)
	}
}

// split splits the range of a watched key or of a sent tally. That fails while nodes are down.
func (e *events) split(ctx context.Context, rng *rand.Rand) {
	ks := []*client.Keyspace{e.watched, e.watched, e.tallies}[rng.IntN(3)]
	group := watchedKey(rng.IntN(watchedKeys))[:2]
	if _, err := ks.Split(ctx, []byte(group)); err != nil && !errors.Is(err, context.Canceled) {
		e.load.errors.add("split for events", err)
	}
}
