// Command versions compares the speed of this version of Locus with that of an older commit:
//
//	go run ./bench/versions --old c1aa586b
//
// Three nodes of each run on loopback. Two load generators, each built with its version's client, take turns of 400 ms.
// So both versions work at nearly the same time, and a machine whose speed drifts within minutes slows both down alike.
// For each row the command prints the ratio of the operations done, and its 95% confidence interval.
//
// With --calls, it instead compares the CPU time of calls at the leaseholder (calls.go).
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/internal/base/parallel"
)

// clientsOf has the rows, and how many operations of each are in progress at a time.
var clientsOf = map[string]int{
	"get": 64, "put": 256, "put-alone": 1, "mix": 64, "increment": 256, "read-call": 64, "write-call": 256, "first-query": 1, "large-query": 1,
	"get-alone": 1, "transfer": 256, "transfer-alone": 1,
}

func main() {
	old := flag.String("old", "c1aa586b", "the commit to compare with")
	rows := flag.String("rows", "get,put,increment,read-call,write-call",
		"what is measured; there are also get-alone, put-alone, transfer, transfer-alone, mix, first-query and large-query")
	ranges := flag.Int("ranges", 3, "the number of ranges that have the keys")
	duration := flag.Duration("duration", time.Minute, "how long each row is measured, both versions together")
	calls := flag.String("calls", "", "instead of rows, the calls to measure: mine, seat, old-module, bare-sale or sale")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	err := withSources(ctx, *old, func(sources [2]string, scratch string) error {
		if *calls != "" {
			return compareCalls(ctx, sources, scratch, strings.Split(*calls, ","))
		}
		return compareRows(ctx, sources, scratch, strings.Split(*rows, ","), *ranges, *duration)
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, "versions:", err)
		os.Exit(1)
	}
}

// version is one of the two that are compared.
type version struct {
	generator string
	cluster   *cluster.Cluster
}

// withSources calls f with the source directories of the old and the new version, and a temporary directory.
func withSources(ctx context.Context, old string, f func(sources [2]string, scratch string) error) (err error) {
	root, err := output(ctx, "", "git", "rev-parse", "--show-toplevel")
	if err != nil {
		return err
	}
	here := strings.TrimSpace(string(root))
	scratch, err := os.MkdirTemp("", "locus-versions-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	there := filepath.Join(scratch, "source")
	if err := extract(ctx, here, old, there); err != nil {
		return err
	}
	return f([2]string{there, here}, scratch)
}

func compareRows(ctx context.Context, sources [2]string, scratch string, rows []string, ranges int, d time.Duration) (err error) {
	for _, row := range rows {
		if clientsOf[row] == 0 {
			return fmt.Errorf("there is no row %q", row)
		}
	}
	var versions [2]*version
	for i, source := range sources {
		v, err := start(ctx, source, filepath.Join(scratch, strconv.Itoa(i)))
		if v != nil {
			defer func() { err = errors.Join(err, v.cluster.Remove()) }()
		}
		if err != nil {
			return err
		}
		module := filepath.Join(sources[1], "bench/functions/guests/keyvalue.wasm")
		if _, err := v.generate(ctx, "--prepare", module, "--ranges", strconv.Itoa(ranges)); err != nil {
			return err
		}
		versions[i] = v
	}
	for _, row := range rows {
		r, err := compare(ctx, versions, row, d)
		if err != nil {
			return fmt.Errorf("%s: %w", row, err)
		}
		fmt.Printf("%-10s  %.3f of the old rate (%.3f to %.3f, %d pairs of turns)\n", row, r.ratio, r.low, r.high, r.pairs)
	}
	return nil
}

// extract writes the sources of a commit to a directory, together with this version's generator.
func extract(ctx context.Context, repository, commit, to string) error {
	archive := filepath.Join(filepath.Dir(to), "source.tar")
	if _, err := output(ctx, repository, "git", "archive", "--output", archive, commit); err != nil {
		return err
	}
	if err := os.Mkdir(to, 0o755); err != nil {
		return err
	}
	if _, err := output(ctx, to, "tar", "-xf", archive); err != nil {
		return err
	}
	const generator = "bench/versions/generator"
	if err := os.RemoveAll(filepath.Join(to, generator)); err != nil {
		return err
	}
	if err := os.CopyFS(filepath.Join(to, generator), os.DirFS(filepath.Join(repository, generator))); err != nil {
		return err
	}
	if target, _ := os.ReadFile(filepath.Join(to, "bench/load/locusload/target.go")); !bytes.Contains(target, []byte("func NewTransactor")) {
		return os.Remove(filepath.Join(to, generator, "transfer.go"))
	}
	return nil
}

// start builds a version and starts three nodes. The caller must remove the returned version, even after an error.
func start(ctx context.Context, source, to string) (*version, error) {
	if _, err := output(ctx, source, "go", "build", "-buildvcs=false", "-o", to+"/", "./cmd/locus", "./bench/versions/generator"); err != nil {
		return nil, err
	}
	// No range is split for its load. The faster version would get more ranges, and with them fewer writes in an entry.
	c, err := cluster.Make(cluster.Options{Binary: filepath.Join(to, "locus"), In: to, Args: []string{"--range-max-requests", "1000000000000"}})
	if err != nil {
		return nil, err
	}
	return &version{filepath.Join(to, "generator"), c}, c.Start(ctx, 3)
}

func (v *version) generate(ctx context.Context, args ...string) ([]byte, error) {
	return output(ctx, "", v.generator, append([]string{"--addrs", strings.Join(v.cluster.Addrs(), ",")}, args...)...)
}

// result is the new version's rate as a share of the old one's.
type result struct {
	ratio, low, high float64
	pairs            int
}

func compare(ctx context.Context, versions [2]*version, row string, d time.Duration) (result, error) {
	until := strconv.FormatInt(time.Now().Add(d).Unix(), 10)
	var counts [2]map[int64]int64
	err := parallel.All(len(versions), func(i int) error {
		out, err := versions[i].generate(ctx, "--row", row, "--clients", strconv.Itoa(clientsOf[row]), "--parity", strconv.Itoa(i), "--until", until)
		if err != nil {
			return err
		}
		return json.Unmarshal(out, &counts[i])
	})
	if err != nil {
		return result{}, err
	}
	return resultOf(pairs(counts[0], counts[1]))
}

// pairs returns the operations of each even slot of the old version and of the odd slot of the new one after it. The
// first pair is left out: connections are made then.
func pairs(old, new map[int64]int64) (out [][2]int64) {
	for _, slot := range slices.Sorted(maps.Keys(old)) {
		if old[slot-2] > 0 && new[slot+1] > 0 {
			out = append(out, [2]int64{old[slot], new[slot+1]})
		}
	}
	return out
}

// resultOf returns the ratio of all operations, and its 95% confidence interval, from random choices of the pairs (a
// bootstrap).
func resultOf(pairs [][2]int64) (result, error) {
	if len(pairs) < 10 {
		return result{}, fmt.Errorf("%d pairs of turns are too few to compare; measure longer", len(pairs))
	}
	ratio := func(choose func(i int) int) float64 {
		var old, new int64
		for i := range pairs {
			p := pairs[choose(i)]
			old, new = old+p[0], new+p[1]
		}
		return float64(new) / float64(old)
	}
	random := rand.New(rand.NewPCG(1, 1))
	samples := make([]float64, 1000)
	for i := range samples {
		samples[i] = ratio(func(int) int { return random.IntN(len(pairs)) })
	}
	slices.Sort(samples)
	return result{ratio(func(i int) int { return i }), samples[25], samples[974], len(pairs)}, nil
}

// output runs a command in a directory. If it fails, the error has all that it has printed.
func output(ctx context.Context, dir, name string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w\n%s%s", filepath.Base(name), err, out, bytes.TrimSpace(stderr.Bytes()))
	}
	return out, nil
}
