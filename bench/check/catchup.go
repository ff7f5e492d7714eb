package check

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/bench/functions/native"
	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/client"
)

// eventsPatience is how long a watcher or a job may take to catch up in a healthy cluster.
const eventsPatience = 2 * time.Minute

// EventsVerdict counts what was checked of events, and found correct.
type EventsVerdict struct {
	// Skipped says why nothing was checked.
	Skipped string `json:"skipped,omitempty"`
	// Writes are the acknowledged writes of watched keys, and Changes what they and those of unknown outcome came to. Each
	// change was counted twice by the trigger.
	Writes  int `json:"writes"`
	Changes int `json:"changes"`
	// Deliveries, Marks and Resumes are those of all watchers, of which one is the receiver of a webhook. Deliveries include
	// the trigger's writes.
	Watchers   int `json:"watchers"`
	Deliveries int `json:"deliveries"`
	Marks      int `json:"marks"`
	Resumes    int `json:"resumes"`
	// Failed is the number of requests that the receiver failed, and Repeated that of the changes that it got again.
	Failed   int `json:"webhook_failures"`
	Repeated int `json:"webhook_repeats"`
	Runs     int `json:"schedule_runs"`
	Windows  int `json:"window_results"`
	Ranges   int `json:"watched_ranges"` // at the end
}

func (v EventsVerdict) String() string {
	if v.Skipped != "" {
		return "skipped: " + v.Skipped
	}
	return fmt.Sprintf("%d writes were %d changes in %d ranges, each counted by a trigger and by its message; "+
		"%d watchers got %d changes and %d marks, and resumed %d times; %d runs of a schedule; %d results of windows",
		v.Writes, v.Changes, v.Ranges, v.Watchers, v.Deliveries, v.Marks, v.Resumes, v.Runs, v.Windows)
}

// judgeEvents lets the watchers and jobs catch up, and checks their results.
func (l *Load) judgeEvents(ctx context.Context) (v EventsVerdict, err error) {
	e := l.events
	if e == nil {
		return EventsVerdict{Skipped: cmp.Or(l.noEvents, "they were not asked for")}, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)() // a watcher has failed
	if err := e.drain(ctx); err != nil {
		return v, l.Failure(err)
	}
	e.receiver.stop()
	e.watching.Wait()
	v.Failed, v.Repeated = e.receiver.counts()
	truth, err := e.judgeWatchers(&v)
	if err != nil {
		return v, err
	}
	if v.Windows, err = e.judgeWindowJob(ctx, truth); err != nil {
		return v, err
	}
	if v.Runs, err = e.judgeScheduleJob(ctx); err != nil {
		return v, err
	}
	// The tallies are read last, so that a change that is handled once more has had the time for it.
	inGroup, sent, err := e.readTallies(ctx)
	if err != nil {
		return v, err
	}
	if err := judgeTallies(truth, inGroup, sent); err != nil {
		return v, err
	}
	ranges, err := e.watched.Ranges(ctx)
	v.Ranges = len(ranges)
	return v, err
}

// drain waits until the trigger has handled all changes, and the watchers have seen those and the trigger's writes.
func (e *events) drain(ctx context.Context) error {
	written, err := e.watched.Fresh(ctx, e.watched.All())
	if err != nil {
		return err
	}
	if err := e.watchers[0].await(ctx, uint64(written)); err != nil {
		return err
	}
	truth := byKeyOf(e.watchers[0].seen())
	err = e.awaitJob(ctx, e.trigger, func() (bool, error) {
		inGroup, sent, err := e.readTallies(ctx)
		if err != nil {
			return false, err
		}
		for key, changes := range truth.writes {
			if min(inGroup[key].N, sent[key].N) < int64(len(changes)) {
				return false, judgeTallies(truth, inGroup, sent)
			}
		}
		return true, nil
	})
	if err != nil {
		return err
	}
	tallied, err := e.watched.Fresh(ctx, e.watched.All())
	if err != nil {
		return err
	}
	for _, w := range e.watchers {
		w.until.Store(uint64(tallied))
		if err := w.await(ctx, finished); err != nil {
			return err
		}
	}
	return nil
}

// awaitJob waits until the effects of a job are complete. If they stay incomplete, the error has the job's status.
func (e *events) awaitJob(ctx context.Context, job *client.Job, complete func() (bool, error)) error {
	err := Poll(ctx, eventsPatience, complete)
	if err == nil || ctx.Err() != nil {
		return err
	}
	s, unknown := job.Status(ctx)
	if unknown != nil {
		return fmt.Errorf("job %s, whose status is not known (%w): %w", job.ID(), unknown, err)
	}
	return fmt.Errorf("job %s (%s, error %v, visited %d, skipped %d, lag %s, waits for %q): %w",
		job.ID(), s.State, s.Err, s.Visited, s.Skipped, s.Lag, s.WaitsFor, err)
}

// judgeWatchers checks the first watcher against the writes, and the others against the first. It returns the changes.
func (e *events) judgeWatchers(v *EventsVerdict) (truth *changes, err error) {
	for i, w := range e.watchers {
		log := w.seen()
		got := byKeyOf(log)
		if err = judgeOrder(log); err == nil && i == 0 {
			truth, err = got, judgeWrites(e.mu.writes, got) // the writers have ended
		} else if err == nil {
			err = judgeAlike(truth, got, w.from, w.to)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", w.name, err)
		}
		v.Watchers, v.Resumes = v.Watchers+1, v.Resumes+int(w.resumed.Load())
		v.Marks, v.Deliveries = v.Marks+got.marks, v.Deliveries+len(log)-got.marks
	}
	for _, x := range e.mu.writes {
		if x.outcome == acknowledged {
			v.Writes++
		}
	}
	for _, list := range truth.writes {
		v.Changes += len(list)
	}
	return truth, nil
}

func (e *events) readTallies(ctx context.Context) (inGroup, sent *tallies, err error) {
	if inGroup, err = readTallies(ctx, e.watched, native.TallySuffix); err != nil {
		return nil, nil, err
	}
	sent, err = readTallies(ctx, e.tallies, "")
	return inGroup, sent, err
}

func readTallies(ctx context.Context, ks *client.Keyspace, suffix string) (*tallies, error) {
	var keys [][]byte
	for i := range watchedKeys {
		keys = append(keys, []byte(watchedKey(i)+suffix))
	}
	items, err := ks.GetMany(ctx, keys)
	if err != nil {
		return nil, fmt.Errorf("reading tallies: %w", err)
	}
	out := new(tallies)
	for i, item := range items {
		if item.Value != nil && json.Unmarshal(item.Value, &out[i]) != nil {
			return nil, violates(watchedKey(i), "the tally %s holds %q", keys[i], item.Value)
		}
	}
	return out, nil
}

// judgeWindowJob waits for the last windows, checks all results, and returns their number.
func (e *events) judgeWindowJob(ctx context.Context, truth *changes) (int, error) {
	want := windowsOf(truth)
	var got map[string]windowTotal
	err := e.awaitJob(ctx, e.window, func() (_ bool, err error) {
		if got, err = e.readWindows(ctx); err != nil {
			return false, err
		}
		return len(got) >= len(want), judgeWindows(want, got)
	})
	if err != nil {
		return 0, err
	}
	return len(got), judgeWindows(want, got)
}

func (e *events) readWindows(ctx context.Context) (map[string]windowTotal, error) {
	got := make(map[string]windowTotal)
	for item, err := range e.windows.Scan(ctx, e.windows.All()) {
		if err != nil {
			return nil, err
		}
		var total windowTotal
		if err := json.Unmarshal(item.Value, &total); err != nil {
			return nil, violates("", "the window %s has the result %q", item.Key, item.Value)
		}
		got[string(item.Key)] = total
	}
	return got, nil
}

// judgeScheduleJob waits until the schedule is due once more, checks its runs, cancels it, and returns their number.
func (e *events) judgeScheduleJob(ctx context.Context) (int, error) {
	var s client.JobStatus
	healthy := time.Now()
	err := e.awaitJob(ctx, e.schedule, func() (_ bool, err error) {
		s, err = e.schedule.Status(ctx)
		return err == nil && s.Frontier.Time().After(healthy), err
	})
	if err != nil {
		return 0, err
	}
	e.addSample(s)
	if err := e.schedule.Pause(ctx); err != nil { // a cancellation would drop a run that is late
		return 0, err
	}
	if s, err = e.schedule.Status(ctx); err != nil {
		return 0, err
	}
	var ticks []tick
	err = e.awaitJob(ctx, e.schedule, func() (bool, error) {
		ticks = nil
		for item, err := range e.tallies.Scan(ctx, e.tallies.Prefix([]byte(tickKey+"/"))) {
			if err != nil {
				return false, err
			}
			ticks = append(ticks, tick{string(item.Value), item.Timestamp.Time()})
		}
		return uint64(len(ticks)) >= s.Visited, judgeSchedule(s.Created, s.Visited, e.mu.samples, ticks)
	})
	if err == nil {
		err = e.schedule.Cancel(ctx)
	}
	if err != nil {
		return 0, err
	}
	return len(ticks), judgeSchedule(s.Created, s.Visited, e.mu.samples, ticks)
}

// judgeRestored checks the tallies and the windows in a cluster that was restored to a timestamp. e may be nil.
func (e *events) judgeRestored(ctx context.Context, db *client.DB, at client.Timestamp) error {
	if e == nil {
		return nil
	}
	truth := byKeyOf(slices.DeleteFunc(slices.Clone(e.watchers[0].seen()), func(s seen) bool {
		return s.kind != seenWrite || s.timestamp > uint64(at)
	}))
	restored := &events{watched: db.Keyspace(watchedKeyspace), tallies: db.Keyspace(native.TallyKeyspace), windows: db.Keyspace(windowKeyspace)}
	inGroup, sent, err := restored.readTallies(ctx)
	if err != nil {
		return err
	}
	got, err := restored.readWindows(ctx)
	if err != nil {
		return err
	}
	// The trigger writes some of the tallies only after the restore, so they are in other windows.
	maps.DeleteFunc(got, func(name string, _ windowTotal) bool { return strings.HasPrefix(name, native.TallyKind) })
	return cmp.Or(judgeTallies(truth, inGroup, sent), judgeWindows(windowsOf(truth), got))
}

// about returns the writes of a watched key, and what each watcher saw of it and of its tally.
func (e *events) about(name string) (out []line) {
	of, found := keyNames[name]
	if !found {
		return nil
	}
	add := func(format string, args ...any) { out = append(out, line{history.Never, fmt.Sprintf(format, args...)}) }
	e.mu.Lock()
	for _, x := range e.mu.writes {
		if x.key == int(of.key) {
			add("%s: %s", [...]string{acknowledged: "acknowledged", ambiguous: "outcome unknown", refused: "refused"}[x.outcome], x.change())
		}
	}
	e.mu.Unlock()
	for _, w := range e.watchers {
		for _, s := range w.seen() {
			if s.kind == seenMark || s.key == of.key {
				add("%s: %s", w.name, s)
			}
		}
	}
	return out
}
