package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"

	"github.com/locuskv/locus/internal/base/parallel"
)

// callBenchmark is the file of BenchmarkCallAtLeaseholder, which also compiles in older versions.
const callBenchmark = "server/call_bench_test.go"

// callTime matches a time that the benchmark reports, and its name.
var callTime = regexp.MustCompile(`([\d.]+) (\w+)-µs/call`)

// compareCalls runs cases of that benchmark in both versions at once, in alternate turns. Each version runs the module
// that it has built, except in the case old-module, which is mine with the old version's module.
func compareCalls(ctx context.Context, sources [2]string, scratch string, cases []string) error {
	text, err := os.ReadFile(filepath.Join(sources[1], callBenchmark))
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(sources[0], callBenchmark), text, 0o644); err != nil {
		return err
	}

	file := func(version int, extension string) string {
		return filepath.Join(scratch, strconv.Itoa(version)+extension)
	}
	benchmark := func(version int, name, module string) ([]byte, error) {
		return output(ctx, filepath.Join(sources[version], "server"), file(version, ".test"),
			"-test.run=^$", "-test.bench=CallAtLeaseholder/^"+name+"$",
			"-call.module", module, "-call.parity", strconv.Itoa(version))
	}
	for i, source := range sources {
		_, err := output(ctx, source, "go", "test", "-c", "-tags=integration", "-o", file(i, ".test"), "./server")
		if err != nil {
			return err
		}
		// Without a case, the benchmark only builds the module.
		if _, err := benchmark(i, "none", file(i, ".wasm")); err != nil {
			return err
		}
	}

	for _, name := range cases {
		var times [2][][]string
		err := parallel.All(len(sources), func(i int) error {
			which, module := name, file(i, ".wasm")
			if name == "old-module" {
				which, module = "mine", file(0, ".wasm")
			}
			out, err := benchmark(i, which, module)
			times[i] = callTime.FindAllStringSubmatch(string(out), -1)
			if err == nil && len(times[i]) == 0 {
				return fmt.Errorf("the case %q does not exist, or was skipped", name)
			}
			return err
		})
		if err != nil {
			return err
		}

		for i, old := range times[0] {
			// The pattern has matched only numbers.
			before, _ := strconv.ParseFloat(old[1], 64)
			after, _ := strconv.ParseFloat(times[1][i][1], 64)
			fmt.Printf("%-10s  %-9s  %.2f of the old time (%.1f µs against %.1f)\n", name, old[2], after/before, after, before)
		}
	}
	return nil
}
