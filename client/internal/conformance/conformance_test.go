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

// setup is a client, and the way by which it reaches the nodes.
type setup struct {
	command []string // starts the driver
	// sockets makes the proxies pass WebSockets on, and requires the client to use them.
	sockets bool
	// front, if not nil, starts a load balancer for the proxies, and returns its URL.
	front func(t *testing.T, n *nodes, proxies []string) string
}

func setupsOf(t *testing.T) map[string]setup {
	if command := os.Getenv("LOCUS_DRIVER"); command != "" {
		return map[string]setup{"custom": {command: strings.Fields(command), sockets: os.Getenv("LOCUS_SOCKETS") != ""}}
	}
	typescript := []string{"node", installed(t, "app/driver.js")}
	python, driver := installed(t, "env/bin/python"), installed(t, "python/tests/driver.py")
	return map[string]setup{
		"typescript":        {command: typescript},
		"typescript-socket": {command: typescript, sockets: true},
		"python-sync":       {command: []string{python, driver, "sync"}},
		"python-async":      {command: []string{python, driver, "async"}},
	}
}

func TestConformance(t *testing.T) {
	setups, cases := setupsOf(t), readCases(t)
	nodes := startNodes(t)
	for name, s := range setups {
		t.Run(name, func(t *testing.T) { s.run(t, nodes, cases) })
	}
}

// choosesNodes reports whether the client can send a request to its leaseholder. The TypeScript client does so only on
// sockets, and without a socket a load balancer chooses the node of each request.
func (s setup) choosesNodes() bool {
	return s.sockets || (s.front == nil && filepath.Base(s.command[0]) != "node")
}

func (s setup) run(t *testing.T, n *nodes, cases []testCase) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, casesAtOnce)
	run := func(c testCase) { t.Run(c.Name, func(t *testing.T) { c.run(t, n, s) }) }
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
