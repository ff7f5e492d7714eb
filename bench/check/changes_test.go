package check

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func putAt(key int32, n int64, at uint64) seen { return seen{timestamp: at, n: n, key: key} }

func markAt(at uint64) seen { return seen{timestamp: at, kind: seenMark} }

// requireVerdict requires a violation with a text, or none if the text is empty.
func requireVerdict(t *testing.T, want string, err error) {
	t.Helper()
	if want == "" {
		require.NoError(t, err)
		return
	}
	require.ErrorAs(t, err, new(*Violation), want)
	require.ErrorContains(t, err, want)
}

func TestSeenAs(t *testing.T) {
	for _, c := range []struct{ key, value, want string }{
		{"a/k1", `{"n":3,"kind":"odd"}`, ""},
		{"a/k1/tally", `{"n":3,"digest":1,"kind":"tally"}`, ""},
		{"a/k2", `{"n":3,"kind":"odd"}`, "nobody wrote"},
		{"a/k1", `{"n":3,"kind":"even"}`, "nobody wrote"},
		{"a/k1", ``, "nobody wrote"},
	} {
		_, err := seenAs(client.Change{Kind: client.Put, Key: []byte(c.key), Value: []byte(c.value), Timestamp: 1})
		requireVerdict(t, c.want, err)
	}
}

func TestJudgeOrder(t *testing.T) {
	for want, log := range map[string][]seen{
		"":                  {putAt(0, 1, 20), putAt(1, 2, 10), markAt(20), putAt(0, 0, 21), {timestamp: 21, n: 1, kind: seenTally}},
		"twice":             {putAt(0, 1, 20), putAt(1, 2, 10), putAt(0, 1, 20)},
		"out of order":      {putAt(0, 1, 20), putAt(0, 2, 19)},
		"resolved mark 20":  {markAt(20), putAt(0, 1, 20)},
		"resolved mark 300": {markAt(300), markAt(100), putAt(0, 1, 200)},
	} {
		requireVerdict(t, want, judgeOrder(log))
	}
}

func TestJudgeWrites(t *testing.T) {
	writes := []write{
		{n: 1, timestamp: 10}, {n: 2, timestamp: 20}, {n: 3, timestamp: 20}, {timestamp: 30},
		{n: 4, outcome: ambiguous}, {outcome: ambiguous}, {n: 5, outcome: refused},
	}
	right := []seen{putAt(0, 1, 10), putAt(0, 3, 20), putAt(0, 0, 30)}
	with := func(more ...seen) []seen { return slices.Concat(right, more) }
	const invented = "no write that may have taken effect"
	for name, c := range map[string]struct {
		log  []seen
		want string
	}{
		"unknown outcomes had no effect":    {right, ""},
		"unknown outcomes had an effect":    {with(putAt(0, 4, 40), putAt(0, 0, 50)), ""},
		"the other write of a timestamp":    {[]seen{right[0], putAt(0, 2, 20), right[2]}, ""},
		"an unknown one hides acknowledged": {[]seen{right[0], putAt(0, 4, 20), right[2]}, ""},
		"a put is lost":                     {right[1:], "never delivered"},
		"a delete is lost":                  {right[:2], "never delivered"},
		"a refused write":                   {with(putAt(0, 5, 40)), invented},
		"a write of another key":            {with(putAt(1, 4, 40)), invented},
		"an acknowledged put comes again":   {with(putAt(0, 1, 40)), invented},
		"an unknown put comes twice":        {with(putAt(0, 4, 40), putAt(0, 4, 50)), invented},
		"an unknown delete comes twice":     {with(putAt(0, 0, 40), putAt(0, 0, 50)), invented},
	} {
		t.Run(name, func(t *testing.T) { requireVerdict(t, c.want, judgeWrites(writes, byKeyOf(c.log))) })
	}
}

func TestJudgeAlike(t *testing.T) {
	a := putAt(0, 1, 10)
	b := putAt(0, 2, 20)
	tally := seen{timestamp: 25, n: 2, kind: seenTally}
	outside := putAt(2, 3, 10)
	truth := byKeyOf([]seen{a, outside, b, tally})
	for want, log := range map[string][]seen{
		"":                   {a, markAt(10), b, tally},
		"where the first":    {b, tally},
		"never got put 2 of": {a, b},
		"outside its span":   {a, b, tally, outside},
	} {
		requireVerdict(t, want, judgeAlike(truth, byKeyOf(log), 0, 2))
	}
}

func TestJudgeTallies(t *testing.T) {
	a := putAt(3, 1, 10)
	b := putAt(3, 0, 20)
	c := putAt(3, 2, 30)
	of := func(log ...seen) (out *tallies) {
		out = new(tallies)
		for _, s := range log {
			out[s.key] = out[s.key].With(s.timestamp, watchedValue(s.n))
		}
		return out
	}
	truth, right := byKeyOf([]seen{a, b, c}), of(a, b, c)
	requireVerdict(t, "", judgeTallies(truth, right, right))
	for want, wrong := range map[string]*tallies{
		"counted 2": of(a, c), "counted 4": of(a, b, b, c), "counted 1": of(a, b, c, putAt(4, 9, 10)),
		"handled the 3 changes": of(a, c, b), "handled the 3": of(a, b, putAt(3, 7, 30)),
	} {
		requireVerdict(t, "the trigger "+want, judgeTallies(truth, wrong, right))
		requireVerdict(t, "messages "+want, judgeTallies(truth, right, wrong))
	}
}

func TestJudgeWindows(t *testing.T) {
	at := func(d time.Duration) uint64 { return uint64(client.Timestamp(0).Add(d)) }
	want := windowsOf(byKeyOf([]seen{
		putAt(0, 1, at(10999*time.Millisecond)), putAt(1, 3, at(11*time.Second)), putAt(1, 0, at(20*time.Second)),
		{timestamp: at(11 * time.Second), n: 2, kind: seenTally},
	}))
	const both = "odd/1970-01-01T00:00:10Z"
	right := map[string]windowTotal{
		"odd/1970-01-01T00:00:09Z": {1, 1}, both: {2, 4}, "odd/1970-01-01T00:00:11Z": {1, 3},
		"tally/1970-01-01T00:00:10Z": {1, 2}, "tally/1970-01-01T00:00:11Z": {1, 2},
	}
	requireVerdict(t, "", judgeWindows(want, right))
	for text, plant := range map[string]func(map[string]windowTotal){
		"has no result":  func(m map[string]windowTotal) { delete(m, both) },
		"Puts:1 Sum:4":   func(m map[string]windowTotal) { m[both] = windowTotal{1, 4} },
		"Puts:2 Sum:2":   func(m map[string]windowTotal) { m[both] = windowTotal{2, 2} },
		"the window odd": func(m map[string]windowTotal) { m["odd/1970-01-01T00:00:12Z"] = windowTotal{} },
	} {
		got := maps.Clone(right)
		plant(got)
		requireVerdict(t, text, judgeWindows(want, got))
	}
}

func TestJudgeSchedule(t *testing.T) {
	at := time.UnixMilli
	created := at(10_500)
	// After an outage, the schedule is due at the end of one second and at the start of the next, where both tasks run.
	samples := []sample{{1, at(11_001)}, {2, at(20_999)}, {3, at(21_001)}}
	ticks := []tick{{"a", at(11_002)}, {"b", at(21_002)}, {"c", at(21_003)}}
	requireVerdict(t, "", judgeSchedule(created, 3, samples, ticks))
	more := append(slices.Clone(ticks), tick{"d", at(21_600)})
	requireVerdict(t, "due 1 times in the 0 seconds", judgeSchedule(created, 4, append(samples, sample{4, at(21_500)}), more))
	requireVerdict(t, "due -1 times", judgeSchedule(created, 3, append(samples, sample{2, at(22_000)}), ticks))
	requireVerdict(t, "its function ran 4 times", judgeSchedule(created, 3, samples, more))
	requireVerdict(t, "its function ran 2 times", judgeSchedule(created, 3, samples, ticks[:2]))
	requireVerdict(t, "the same call", judgeSchedule(created, 3, samples, []tick{ticks[0], ticks[1], ticks[1]}))
	requireVerdict(t, "2 times in its first 1", judgeSchedule(created, 3, samples, []tick{ticks[0], {"b", at(11_900)}, ticks[2]}))
}

// TestReceiver: a batch that comes again does no harm, and one that overtakes another is found.
func TestReceiver(t *testing.T) {
	a, b := putAt(0, 1, 10), putAt(0, 2, 20)
	for want, batches := range map[string][][]seen{"": {{a}, {a, b}, {a}}, "where the first": {{b}, {a}}} {
		r := &receiver{watcher: &watcher{}}
		for _, batch := range batches {
			r.take(batch)
		}
		requireVerdict(t, want, judgeAlike(byKeyOf([]seen{a, b}), byKeyOf(r.seen()), 0, watchedKeys))
	}
}
