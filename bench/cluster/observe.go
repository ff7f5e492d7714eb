package cluster

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"

	"github.com/locuskv/locus/internal/base/child"
)

// Ready returns nil if the node reports that it is ready, and else an error that says what it lacks.
func (n *Node) Ready(ctx context.Context) error {
	_, err := get(ctx, n.http, "/readyz")
	return err
}

// Metrics returns the node's metrics without labels, by name.
func (n *Node) Metrics(ctx context.Context) (map[string]float64, error) {
	return ReadMetrics(ctx, n.http)
}

// ReadMetrics is Node.Metrics for any node, given the address of its HTTP server.
func ReadMetrics(ctx context.Context, address string) (map[string]float64, error) {
	text, err := get(ctx, address, "/metrics")
	if err != nil {
		return nil, err
	}
	out := make(map[string]float64)
	for line := range strings.Lines(string(text)) {
		name, value, ok := strings.Cut(strings.TrimSpace(line), " ")
		if !ok || strings.HasPrefix(line, "#") || strings.Contains(name, "{") {
			continue
		}
		if v, err := strconv.ParseFloat(value, 64); err == nil {
			out[name] = v
		}
	}
	return out, nil
}

// Goroutines returns the stacks of all goroutines of the node, as text.
func (n *Node) Goroutines(ctx context.Context) ([]byte, error) {
	return get(ctx, n.http, "/debug/pprof/goroutine?debug=2")
}

// CPUProfile profiles the node for some seconds, and returns the profile in the format of pprof.
func (n *Node) CPUProfile(ctx context.Context, seconds int) ([]byte, error) {
	return get(ctx, n.http, fmt.Sprint("/debug/pprof/profile?seconds=", seconds))
}

// maxPage bounds the size of a response. The largest are dumps of goroutines.
const maxPage = 256 << 20

// get reads a page of a node's HTTP server.
func get(ctx context.Context, address, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(http.MaxBytesReader(nil, resp.Body, maxPage))
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("cluster: %s says %s: %s", address, resp.Status, bytes.TrimSpace(text))
	}
	return text, nil
}

// Memory returns the anonymous resident memory of the process in bytes. It does not include pages of files, which the
// kernel can drop. It returns false if the node does not run, or if the system does not report it.
func (n *Node) Memory() (int64, bool) {
	p := n.process()
	if !p.running() {
		return 0, false
	}
	u, ok := p.Usage()
	return u.Anon, ok
}

// PIDs returns the process ids of the nodes that are running.
func (c *Cluster) PIDs() (pids []int) {
	for _, n := range c.Nodes() {
		if p := n.process(); p.running() {
			pids = append(pids, p.PID())
		}
	}
	return pids
}

// Message is a kind of line in a node's log: its level and text, with each number replaced by N. A line that does not
// have the log's format is a kind of its own.
type Message struct{ Level, Text string }

var (
	logLine = regexp.MustCompile(`^time=\S+ level=(\w+) msg=(.*)$`)
	numbers = regexp.MustCompile(`[0-9]+`)
)

// maxMessage is how much of a line distinguishes its kind.
const maxMessage = 200

// Messages counts the lines in the node's log by kind.
func (n *Node) Messages() (map[Message]int, error) {
	f, err := os.Open(n.log)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	out := make(map[Message]int)
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		line := lines.Text()
		if line == "" || strings.HasPrefix(line, "--- ") {
			continue
		}
		m := Message{Text: line}
		if part := logLine.FindStringSubmatch(line); part != nil {
			m = Message{Level: part[1], Text: numbers.ReplaceAllString(part[2][:min(len(part[2]), maxMessage)], "N")}
		}
		out[m]++
	}
	return out, lines.Err()
}

// LastLines returns the last lines of the log.
func (n *Node) LastLines(count int) string { return child.LastLines(n.log, count) }
