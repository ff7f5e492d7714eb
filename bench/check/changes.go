package check

import (
	"maps"
	"slices"
	"time"

	"github.com/locuskv/locus/bench/functions/native"
	"github.com/locuskv/locus/client"
)

// changes is the log of a watcher by key, each key in the order of delivery.
type changes struct {
	writes, tallies [watchedKeys][]seen
	marks           int
}

func byKeyOf(log []seen) *changes {
	c := new(changes)
	for _, s := range log {
		switch s.kind {
		case seenWrite:
			c.writes[s.key] = append(c.writes[s.key], s)
		case seenTally:
			c.tallies[s.key] = append(c.tallies[s.key], s)
		case seenMark:
			c.marks++
		}
	}
	return c
}

// change returns the change that a write is if no other has its timestamp.
func (w write) change() seen { return seen{timestamp: w.timestamp, n: w.n, key: int32(w.key)} }

// judgeOrder checks that the timestamps of each key rise, so that nothing comes twice, and that no change is at or below an
// earlier mark.
func judgeOrder(log []seen) error {
	var last [seenMark][watchedKeys]seen
	var mark uint64
	for _, s := range log {
		if s.kind == seenMark {
			mark = max(mark, s.timestamp)
			continue
		}
		switch before := last[s.kind][s.key]; {
		case s.timestamp == before.timestamp:
			return violates(s.name(), "a change came twice: %s, and then %s", before, s)
		case s.timestamp < before.timestamp:
			return violates(s.name(), "changes are out of order: %s came after %s", s, before)
		case s.timestamp <= mark:
			return violates(s.name(), "%s came after the resolved mark %d", s, mark)
		}
		last[s.kind][s.key] = s
	}
	return nil
}

// judgeWrites checks that each acknowledged write has a change with its timestamp, and that each change is a write that was
// acknowledged with its timestamp, or has an unknown outcome. Writes of a key with one timestamp are one change, which may be
// any of them, because their clients can't tell which was the last.
func judgeWrites(writes []write, got *changes) error {
	told := make(map[seen]bool)
	unknown := make(map[seen]int) // without timestamps; the deletes of a key are all alike
	for _, w := range writes {
		switch w.outcome {
		case acknowledged:
			told[w.change()] = true
		case ambiguous:
			unknown[seen{n: w.n, key: int32(w.key)}]++
		}
	}
	delivered := make(map[seen]bool) // without numbers
	for _, list := range got.writes {
		for _, s := range list {
			delivered[seen{timestamp: s.timestamp, key: s.key}] = true
			if told[s] {
				continue
			}
			which := seen{n: s.n, key: s.key}
			unknown[which]--
			if unknown[which] < 0 {
				return violates(s.name(), "%s was delivered, and no write that may have taken effect accounts for it", s)
			}
		}
	}
	for _, w := range writes {
		if s := w.change(); w.outcome == acknowledged && !delivered[seen{timestamp: s.timestamp, key: s.key}] {
			return violates(s.name(), "%s was acknowledged and never delivered", s)
		}
	}
	return nil
}

// judgeAlike checks that a watcher of the keys [from, to) got exactly their changes.
func judgeAlike(truth, got *changes, from, to int) error {
	for key := range watchedKeys {
		var want []seen
		if from <= key && key < to {
			want = slices.Concat(truth.writes[key], truth.tallies[key])
		}
		have := slices.Concat(got.writes[key], got.tallies[key])
		i := 0
		for i < len(want) && i < len(have) && want[i] == have[i] {
			i++
		}
		switch {
		case i < len(want) && i < len(have):
			return violates(watchedKey(key), "it got %s where the first watcher got %s", have[i], want[i])
		case i < len(want):
			return violates(watchedKey(key), "it never got %s, which the first watcher got", want[i])
		case i < len(have):
			return violates(watchedKey(key), "it got %s, which is outside its span or which the first watcher never got", have[i])
		}
	}
	return nil
}

// tallies has the tally of each watched key.
type tallies [watchedKeys]native.Tally

// judgeTallies checks that the trigger, and the calls that it sent, handled each change once and in order for each key.
func judgeTallies(truth *changes, inGroup, sent *tallies) error {
	for key, list := range truth.writes {
		var want native.Tally
		for _, s := range list {
			want = want.With(s.timestamp, watchedValue(s.n))
		}
		name := watchedKey(key)
		for i, got := range []native.Tally{inGroup[key], sent[key]} {
			who := [...]string{"the trigger", "the trigger's messages"}[i]
			switch {
			case got.N != want.N:
				return violates(name, "%s counted %d changes of %s, which had %d", who, got.N, name, want.N)
			case got != want:
				return violates(name, "%s handled the %d changes of %s in another order, or other ones", who, got.N, name)
			}
		}
	}
	return nil
}

// windowTotal is the result of the window job for one group and window.
type windowTotal struct{ Puts, Sum int64 }

// windowsOf returns the results that the window job must have, by key. The trigger's puts count like all others.
func windowsOf(truth *changes) map[string]windowTotal {
	out := make(map[string]windowTotal)
	for key := range watchedKeys {
		for _, s := range slices.Concat(truth.writes[key], truth.tallies[key]) {
			kind, at := kindOf(s.n), client.Timestamp(s.timestamp).Time().UTC()
			if s.kind == seenTally {
				kind = native.TallyKind
			}
			for start := at.Truncate(windowSlide); s.n != 0 && at.Sub(start) < windowSize; start = start.Add(-windowSlide) {
				name := kind + "/" + start.Format(time.RFC3339)
				out[name] = windowTotal{out[name].Puts + 1, out[name].Sum + s.n}
			}
		}
	}
	return out
}

func judgeWindows(want, got map[string]windowTotal) error {
	for _, name := range slices.Sorted(maps.Keys(got)) {
		if total, found := want[name]; !found || total != got[name] {
			return violates("", "the window %s has the result %+v, and the watchers saw %+v", name, got[name], total)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if _, found := got[name]; !found {
			return violates("", "the window %s has no result, and the watchers saw %+v", name, want[name])
		}
	}
	return nil
}

// tick is a run of the schedule's function.
type tick struct {
	call string // the id of the call
	at   time.Time
}

// judgeSchedule checks that a schedule of each second never ran twice for one second. Two runs within a second don't show that,
// because a run is a task, and may be late. So the schedule must have been due at most once in each second between two of its
// statuses, the function must have run as often as the schedule was due, each time for another call, and no run may be early.
func judgeSchedule(created time.Time, due uint64, samples []sample, ticks []tick) error {
	before := sample{last: created}
	for _, s := range slices.SortedStableFunc(slices.Values(samples), func(a, b sample) int { return a.last.Compare(b.last) }) {
		if times, seconds := int64(s.runs)-int64(before.runs), s.last.Unix()-before.last.Unix(); times > seconds || times < 0 {
			return violates("", "the schedule was due %d times in the %d seconds up to %s", times, seconds, s.last.UTC())
		}
		before = s
	}
	calls := make(map[string]int)
	for i, t := range ticks {
		if calls[t.call] != 0 {
			return violates("", "the runs %d and %d of the schedule are the same call %s", calls[t.call], i+1, t.call)
		}
		calls[t.call] = i + 1
		if seconds := t.at.Unix() - created.Unix(); int64(i+1) > seconds {
			return violates("", "the schedule ran %d times in its first %d seconds", i+1, seconds)
		}
	}
	if uint64(len(ticks)) != due {
		return violates("", "the schedule was due %d times, and its function ran %d times", due, len(ticks))
	}
	return nil
}
