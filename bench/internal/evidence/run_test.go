package evidence

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

func appendTo(key string, n uint64) history.Step     { return history.Step{Key: key, Append: n} }
func readOf(key string, list ...uint64) history.Step { return history.Step{Key: key, List: list} }

func during(call, answer history.Instant, steps ...history.Step) history.Transaction {
	return history.Transaction{Client: 1, Call: call, Return: answer, Steps: steps}
}

// txn returns a committed transaction that is concurrent with all others of txn.
func txn(steps ...history.Step) history.Transaction { return during(0, 100, steps...) }

func ending(o history.Outcome, t history.Transaction) history.Transaction {
	t.Outcome = o
	return t
}

// sample returns a correct run with each kind of operation and outcome.
func sample() *Run {
	a := history.Of("a")
	b := history.Of("b")
	c := history.Of("c")
	op := func(call history.Instant, kind history.Kind, from, to history.Value, out history.Output) history.Operation {
		o := history.Operation{Input: history.Input{Kind: kind, Key: "r", Old: from, New: to}, Output: out, Call: call, Return: call + 5}
		if out.Unknown {
			o.Return = history.Never
		}
		return o
	}
	var none history.Value
	run := &Run{
		Transactions: transactions{
			during(10, 20, readOf("x"), appendTo("x", 2)),
			ending(history.Aborted, during(10, 20, appendTo("x", 1))),
			ending(history.Indeterminate, during(20, 30, readOf("x", 2), appendTo("x", 3), readOf("x", 2, 3))),
			during(40, 50, readOf("x", 2), readOf("y")),
		},
		Operations: []history.Operation{
			op(0, history.Get, none, none, history.Output{}),
			op(10, history.CompareAndSwap, none, a, history.Output{Timestamp: 1 << 62}),
			op(20, history.CompareAndSwap, none, b, history.Output{Failed: true, Value: a, Timestamp: 1 << 62}),
			op(30, history.Get, none, none, history.Output{Value: a, Timestamp: 1 << 62}),
			op(40, history.Delete, none, none, history.Output{Timestamp: 1<<62 + 1}),
			op(50, history.Put, none, c, history.Output{Unknown: true}),
		},
		Faults:    []Fault{{"kill", "n1", 15, 30}, {"pause", "n2", 20, 5}},
		Versioned: true,
	}
	run.Transactions[0].Via = "HTTP callback"
	return run
}

func save(t testing.TB, run *Run) (dir string) {
	dir = t.TempDir()
	require.NoError(t, run.Write(dir))
	return dir
}

func content(t testing.TB, path ...string) string {
	text, err := os.ReadFile(filepath.Join(path...))
	require.NoError(t, err)
	return string(text)
}

func requireRoundTrip(t *testing.T, run *Run) {
	read, err := Read(save(t, run))
	require.NoError(t, err)
	require.Equal(t, run.Check(), read.Check())
	require.Equal(t, fmt.Sprintf("%#v", run.Faults), fmt.Sprintf("%#v", read.Faults))
	require.True(t, slices.Equal(run.Operations, read.Operations), "%v\n%v", run.Operations, read.Operations)
	require.ElementsMatch(t, run.Transactions, read.Transactions)
	require.ElementsMatch(t, run.Views, read.Views)
	require.Equal(t, run.Error, read.Error)
	require.Equal(t, run.Versioned, read.Versioned)
}

func draw(t *testing.T, run *Run) string {
	path := filepath.Join(t.TempDir(), PageFile)
	require.NoError(t, run.Draw(path, run.Check()))
	return content(t, path)
}

// TestFormat pins what Elle and Knossos read. A discarded run has a process of its own, an invocation precedes a completion
// at the same time, an empty list is not nil, only :ok has results in :value, and no process continues after :info.
func TestFormat(t *testing.T) {
	run := sample()
	require.Equal(t, Findings{Transactions: 2, Operations: 5, File: ViewsFile}, run.Check())
	requireRoundTrip(t, run)
	dir := save(t, run)
	for _, name := range []string{ListsFile, RegistersFile} {
		require.Equal(t, content(t, "testdata", name), content(t, dir, name))
	}
}

// TestTheManualSplitsRegistersByKey runs the commands with which the manual prepares the registers for elle-cli.
func TestTheManualSplitsRegistersByKey(t *testing.T) {
	page := content(t, "../../../docs/operations/check.md")
	commands := regexp.MustCompile(`(?m)^mkdir run1/keys\nawk .*`).FindString(page)
	require.NotEmpty(t, commands)
	run := sample()
	for i := range run.Operations {
		run.Operations[i].Input.Key = []string{"a/r/00000/00", "b/r/00000/01"}[i%2]
	}
	dir := t.TempDir()
	require.NoError(t, os.Rename(save(t, run), filepath.Join(dir, "run1")))

	testflag.Program(t, "awk")
	c := exec.Command("sh", "-ec", commands)
	c.Dir = dir
	out, err := c.CombinedOutput()
	require.NoError(t, err, "%s", out)

	files, err := os.ReadDir(filepath.Join(dir, "run1/keys"))
	require.NoError(t, err)
	require.Len(t, files, 2)
	all := content(t, dir, "run1", RegistersFile)
	for _, file := range files {
		key := strings.ReplaceAll(strings.TrimSuffix(file.Name(), ".edn"), "-", "/")
		want := regexp.MustCompile(`.* :key "`+key+`".*\n`).FindAllString(all, -1)
		require.Len(t, want, len(run.Operations), "two lines for each of half of the operations")
		require.Equal(t, strings.Join(want, ""), content(t, dir, "run1/keys", file.Name()))
	}
}

// TestProcesses: each process of Jepsen alternates between invocations and completions, and ends at an unknown outcome.
func TestProcesses(t *testing.T) {
	rng, run := rand.New(rand.NewPCG(1, 2)), &Run{}
	for n := range uint64(500) {
		call := history.Instant(rng.IntN(300))
		x := ending(history.Outcome(rng.IntN(3)), during(call, call+history.Instant(rng.IntN(4)), appendTo("x", n+1)))
		x.Client = rng.IntN(3)
		run.Transactions = append(run.Transactions, x)
	}
	last := make(map[string]string) // by process: the type of its previous line
	lines := regexp.MustCompile(`:type :(\w+), :process (\d+),`).FindAllStringSubmatch(content(t, save(t, run), ListsFile), -1)
	require.Len(t, lines, 2*len(run.Transactions))
	for _, l := range lines {
		typ, process := l[1], l[2]
		require.NotEqual(t, "info", last[process])
		require.Equal(t, last[process] == "invoke", typ != "invoke")
		last[process] = typ
	}
	require.Less(t, len(last), 250, "idle processes must be used again")
	requireRoundTrip(t, run)
}

func TestAnomalies(t *testing.T) {
	a, r := appendTo, readOf
	edge := regexp.MustCompile(`(?s)class="bad edge".*?<tspan[^>]*>(.*?)</tspan> (.*?)</text>`)
	for want, c := range map[history.Anomaly]struct {
		history transactions
		edges   []string
	}{
		history.GarbageRead:           {history: transactions{txn(r("x", 7))}},
		history.DuplicateAppend:       {history: transactions{txn(a("x", 1)), txn(r("x", 1, 1))}},
		history.AbortedRead:           {history: transactions{ending(history.Aborted, txn(a("x", 1))), txn(r("x", 1))}},
		history.IntermediateRead:      {history: transactions{txn(a("x", 1), a("x", 2)), txn(r("x", 1))}},
		history.IncompatibleOrders:    {history: transactions{txn(a("x", 1)), txn(a("x", 2)), txn(r("x", 1, 2)), txn(r("x", 2, 1))}},
		history.InternalInconsistency: {history: transactions{txn(a("x", 1), r("x"))}},
		history.LostUpdate:            {transactions{txn(r("x"), a("x", 1)), txn(r("x"), a("x", 2))}, []string{"rw x", "rw x"}},
		history.WriteCycle: {
			transactions{txn(a("x", 1), a("y", 2)), txn(a("x", 3), a("y", 4)), txn(r("x", 1, 3), r("y", 4, 2))}, []string{"ww x", "ww y"},
		},
		history.CircularFlow: {transactions{txn(a("x", 1), r("y", 2)), txn(a("y", 2), r("x", 1))}, []string{"wr x", "wr y"}},
		history.ReadSkew:     {transactions{txn(a("x", 1), a("y", 2)), txn(r("x"), r("y", 2))}, []string{"rw x", "wr y"}},
		history.WriteSkew: { // it needs the read of a transaction of unknown outcome
			transactions{ending(history.Indeterminate, txn(r("x"), a("y", 1))), txn(r("y"), a("x", 2)), txn(r("x", 2), r("y", 1))},
			[]string{"rw x", "rw y"},
		},
		history.StaleRead:     {transactions{during(0, 1, a("x", 1)), during(2, 3, r("x"))}, []string{"rw x", "real time "}},
		history.RealTimeOrder: {transactions{during(0, 1, r("x", 1)), during(2, 3, a("x", 1))}, []string{"real time ", "wr x"}},
	} {
		t.Run(string(want), func(t *testing.T) {
			run := &Run{Transactions: c.history}
			found, ok := errors.AsType[*history.AppendError](run.Check().Lists)
			require.True(t, ok)
			require.Equal(t, want, found.Anomaly)
			requireRoundTrip(t, run)

			page := draw(t, run)
			require.Contains(t, page, "the history is wrong")
			for _, id := range found.Transactions {
				require.Contains(t, page, fmt.Sprintf(">T%d</tspan>", id))
			}
			var edges []string
			for _, m := range edge.FindAllStringSubmatch(page, -1) {
				edges = append(edges, m[1]+" "+m[2])
			}
			require.Equal(t, c.edges, edges)
		})
	}
}

// A view may ignore real time, but must have all or nothing of a transaction.
func TestViews(t *testing.T) {
	run := &Run{Views: transactions{during(0, 1, appendTo("x", 1), appendTo("y", 2)), during(2, 3, readOf("x"), readOf("y"))}}
	require.NoError(t, run.Check().Lists)

	run.Views[1].Steps[1] = readOf("y", 2)
	require.ErrorContains(t, run.Check().Lists, "read skew")
	requireRoundTrip(t, run)
	require.Regexp(t, `(?s)in views\.edn.*>rw</tspan> x<`, draw(t, run))
	alone, err := Read(filepath.Join(save(t, run), ViewsFile))
	require.NoError(t, err)
	require.Equal(t, run.Check(), alone.Check())
}

func TestWrongRegisters(t *testing.T) {
	for want, spoil := range map[string]func([]history.Operation){
		"not linearizable":                  func(ops []history.Operation) { ops[3].Output = history.Output{} },
		"its writer was told the timestamp": func(ops []history.Operation) { ops[2].Output.Timestamp++ },
		"also names another version":        func(ops []history.Operation) { ops[4].Output.Timestamp-- },
		"contradict the order":              func(ops []history.Operation) { ops[4].Output.Timestamp = 1 },
	} {
		run := sample()
		spoil(run.Operations)
		require.ErrorContains(t, run.Check().Registers, want)
		requireRoundTrip(t, run)
		require.Contains(t, draw(t, run), want)
	}
}

func TestBadFiles(t *testing.T) {
	good := content(t, "testdata", ListsFile)
	lines := strings.SplitAfter(good, "\n")
	read := func(text string) error {
		path := filepath.Join(t.TempDir(), "h.edn")
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		_, err := Read(path)
		return err
	}
	require.NoError(t, read(good))
	replaced := func(from, to string) string { return strings.Replace(good, from, to, 1) }
	for _, c := range []struct{ text, want string }{
		{"", "h.edn:1: the file is empty or truncated"},
		{strings.Join(lines[:3], ""), "h.edn:4: the file is empty or truncated"},
		{`{"type": "ok"}`, `h.edn:1: this is not a history of "locus check"`},
		{"\x1f\x8b\x00", "h.edn:1: the file is damaged"},
		{lines[0] + strings.Join(lines[2:], ""), "h.edn:2: the :index or :time is out of order"},
		{replaced(":time 15", ":time 5"), "h.edn:3: the :index or :time is out of order"},
		{replaced(":time 15", ":time 99999999999999999999"), "h.edn:3: a number is malformed or too large"},
		{good + good, "continues after the end"},
		{replaced(":process 1", ":process 0"), "h.edn:2: the process has not completed"},
		{replaced(":type :ok", ":type :good"), "is not the :ok, :fail or :info"},
		{replaced(":id 1", ":id 0"), "the same :id"},
		{replaced(`[:r "y" []]`, `[:w "y" 4]`), "h.edn:12: a step must be"},
		{replaced(`[:r "y" []]`, `[:append "y" 0]`), "h.edn:12: a step must be"},
		{replaced(`[:r "y" []]`, `[:r "y"]`), "h.edn:12: a step needs three elements"},
		{replaced(`[:r "y" []]`, `[:r "y" [[1]]]`), "h.edn:12: this is not a history"},
		{replaced(", :id 3", ""), "the :id is missing"},
		{lines[0] + `{:index 1, :time 10, :f :end, :value ""}`, "ends before all operations have completed"},
	} {
		require.ErrorContains(t, read(c.text), c.want)
	}
	for n := range len(good) - 1 { // the last byte is a newline
		require.Error(t, read(good[:n]), "%d bytes", n)
	}

	dir := save(t, sample())
	require.NoError(t, os.Remove(filepath.Join(dir, RegistersFile)))
	_, err := Read(dir)
	require.ErrorIs(t, err, os.ErrNotExist)
}

// FuzzRead: no file makes reading, checking or drawing panic.
func FuzzRead(f *testing.F) {
	f.Add(content(f, "testdata", ListsFile))
	f.Add(content(f, "testdata", RegistersFile))
	f.Fuzz(func(t *testing.T, text string) {
		path := filepath.Join(t.TempDir(), ListsFile)
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		if run, err := Read(path); err == nil {
			require.Contains(t, draw(t, run), "</html>")
		}
	})
}

func TestTextStaysText(t *testing.T) {
	const text = "<script>\"\\\n\a\x00é😀]}"
	run := &Run{Transactions: transactions{during(0, 1, appendTo(text, 1)), during(2, 3, readOf(text))}, Error: text}
	run.Transactions[0].Via = text
	run.Operations = []history.Operation{{Input: history.Input{Key: text}, Output: history.Output{Value: history.Of(text)}}}
	run.Faults = []Fault{{text, text, 1, 1}}
	requireRoundTrip(t, run)
	require.NotRegexp(t, `[^\\]\\[axUv]`, content(t, save(t, run), ListsFile), "Clojure cannot read these escapes")
	page := draw(t, run)
	require.NotContains(t, page, "<script")
	require.Contains(t, page, "&lt;script&gt;")
}

func TestVerdictOfPage(t *testing.T) {
	failed := sample()
	failed.Error = "a job was lost"
	for want, run := range map[string]*Run{"nothing wrong": sample(), "the run failed": failed, "nothing was checked": {}} {
		require.Contains(t, draw(t, run), ">locus check: "+want+"</h1>")
	}
}

func TestLatencies(t *testing.T) {
	run := &Run{Faults: []Fault{{"kill", "n1", 45 * time.Second, 45 * time.Second}}}
	for took, n := range map[time.Duration]int{time.Millisecond: 50, 100 * time.Millisecond: 49, 10 * time.Second: 1} {
		run.Transactions = append(run.Transactions, slices.Repeat(transactions{during(0, history.Instant(took), readOf("x"))}, n)...)
	}
	late := during(history.Instant(61*time.Second), history.Instant(62*time.Second), readOf("x"))
	run.Transactions = append(run.Transactions, ending(history.Aborted, late), ending(history.Indeterminate, late))
	got := run.timeline()
	require.Equal(t, []chart{{
		Kind: "Lists: reads", Counts: [3]int{100, 1, 1}, Median: "M0 120h6", P99: "M0 72h6", Max: "M0 24h6",
		Aborted: "M607 10l4 4m0-4l-4 4", Unknown: "M606 1h6l-3 7z",
	}}, got.Charts)
	require.Len(t, got.Seconds, 10)
	require.Equal(t, tick{99, 10 * time.Second}, got.Seconds[1])
	require.Contains(t, got.Decades, tick{120, time.Millisecond})
	require.Equal(t, []shade{{run.Faults[0], 449, 451, true}}, got.Shades)
}

// TestPageIsBounded draws an hour with many faults and kinds of operations, and a cycle of all transactions.
func TestPageIsBounded(t *testing.T) {
	const n = 20_000
	run := &Run{Error: strings.Repeat("long ", n)}
	for i := range n {
		at := time.Hour / n * time.Duration(i)
		x := during(history.Instant(at), history.Instant(time.Hour), readOf(fmt.Sprint(i)), appendTo(fmt.Sprint((i+1)%n), uint64(i+1)))
		x.Via = fmt.Sprint("way ", i%100)
		run.Transactions, run.Faults = append(run.Transactions, x), append(run.Faults, Fault{"kill", "n1", at, time.Second})
	}
	page := draw(t, run)
	require.Contains(t, page, "Only the first 40 of 20000 transactions are shown.")
	require.Less(t, len(page), 500_000)
}

// BenchmarkLongRun saves and reads 100,000 transactions with lists of up to a dozen numbers.
func BenchmarkLongRun(b *testing.B) {
	run := &Run{}
	var list []uint64
	for i := range 100_000 {
		key, at := fmt.Sprintf("check-txn-0:l/0/%06d", i/12), history.Instant(i)*2e6
		list = slices.Clone(list[:i%12])
		run.Transactions = append(run.Transactions, during(at, at+5e6, readOf(key, list...), appendTo(key, uint64(i+1))))
		list = append(list, uint64(i+1))
	}
	dir := save(b, run)
	for name, f := range map[string]func() error{
		"write": func() error { return run.Write(dir) },
		"read":  func() error { _, err := Read(dir); return err },
		"draw":  func() error { return run.Draw(filepath.Join(dir, PageFile), run.Check()) },
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				require.NoError(b, f())
			}
		})
	}
}
