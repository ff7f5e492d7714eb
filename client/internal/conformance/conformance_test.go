//go:build integration

package conformance

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

const (
	// patience bounds a case. It is only reached by one that fails.
	patience = 3 * time.Minute
	// casesAtOnce lets the cases that wait for a time to live overlap.
	casesAtOnce = 8
)

func TestMain(m *testing.M) { os.Exit(clustertest.Main(m)) }

// installed returns a path in the directory into which .ci/clients has installed the packages.
func installed(t *testing.T, path string) string {
	dir := os.Getenv("LOCUS_CLIENTS")
	if dir == "" {
		testflag.Missing(t, "the directory LOCUS_CLIENTS (see .ci/clients)")
	}
	return filepath.Join(dir, path)
}

func driverCommands(t *testing.T) map[string][]string {
	if command := os.Getenv("LOCUS_DRIVER"); command != "" {
		return map[string][]string{"custom": strings.Fields(command)}
	}
	python, driver := installed(t, "env/bin/python"), installed(t, "python/tests/driver.py")
	return map[string][]string{
		"typescript":   {"node", installed(t, "app/driver.js")},
		"python-sync":  {python, driver, "sync"},
		"python-async": {python, driver, "async"},
	}
}

func TestConformance(t *testing.T) {
	commands, cases := driverCommands(t), readCases(t)
	nodes := startNodes(t)
	for name, command := range commands {
		t.Run(name, func(t *testing.T) {
			var wg sync.WaitGroup
			slots := make(chan struct{}, casesAtOnce)
			run := func(c testCase) { t.Run(c.Name, func(t *testing.T) { c.run(t, nodes, command) }) }
			for _, c := range cases {
				if !c.Kills {
					slots <- struct{}{}
					wg.Go(func() { run(c); <-slots })
				}
			}
			wg.Wait()
			for _, c := range cases {
				if c.Kills {
					run(c)
				}
			}
		})
	}
}

func readCases(t *testing.T) (all []testCase) {
	files, _ := filepath.Glob("testdata/*.json")
	require.NotEmpty(t, files)
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		var cases []testCase
		require.NoError(t, decode(text, &cases), file)
		all = append(all, cases...)
	}
	return all
}

// decode keeps the text of numbers, and refuses unknown fields.
func decode(text []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	d.DisallowUnknownFields()
	return d.Decode(v)
}

// TestQuickStart runs the first program of each README, and compares its output with the text block that follows it.
func TestQuickStart(t *testing.T) {
	for name, command := range map[string][]string{
		"typescript": {"node", installed(t, "app/quickstart.js")},
		"python":     {installed(t, "env/bin/python"), installed(t, "app/quickstart.py")},
	} {
		t.Run(name, func(t *testing.T) {
			readme, err := os.ReadFile(filepath.Join("../..", name, "README.md"))
			require.NoError(t, err)
			want := regexp.MustCompile("(?s)```text\n(.*?)```").FindSubmatch(readme)
			require.NotNil(t, want, "the README must show the output")

			c := clustertest.New(t, cluster.Options{Binary: os.Getenv("LOCUS_BINARY")}, false)
			require.NoError(t, c.Start(t.Context(), 1))
			program := exec.CommandContext(patiently(t), command[0], command[1:]...)
			program.Env = append(cluster.Environment(), "LOCUS_URL=http://"+c.Nodes()[0].Block().HTTP)
			program.Dir, program.Stderr = t.TempDir(), t.Output()
			got, err := program.Output()
			require.NoError(t, err)
			require.Equal(t, string(want[1]), string(got))
		})
	}
}
