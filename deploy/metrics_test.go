//go:build integration

package deploy

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/udf"
)

var (
	// metric matches the names of metrics in expressions.
	metric = regexp.MustCompile(`\b(locus|go|process)_\w+`)
	// served matches the beginning of a sample in what a node serves.
	served = regexp.MustCompile(`(?m)^(\w+)[{ ]`)
)

// TestMetricsExist: a node serves each metric that the dashboard and the alerts ask for.
func TestMetricsExist(t *testing.T) {
	names := make(map[string]bool)
	for _, m := range served.FindAllStringSubmatch(metricsOfNode(t), -1) {
		names[m[1]] = true
	}
	dashboard := read(t, "grafana/locus.json")
	require.True(t, json.Valid([]byte(dashboard)))
	for file, least := range map[string]int{dashboard: 40, read(t, "prometheus/alerts.yml"): 10} {
		wanted := make(map[string]bool)
		for _, name := range metric.FindAllString(file, -1) {
			wanted[name] = true
			if !names[name] && (runtime.GOOS == "linux" || !strings.HasPrefix(name, "process_")) {
				t.Errorf("a node has no metric %s", name)
			}
		}
		require.GreaterOrEqual(t, len(wanted), least)
	}
}

// metricsOfNode returns the metrics of a node on which a function has run and has failed.
func metricsOfNode(t *testing.T) string {
	t.Helper()
	square := udf.Pure("square", func(_ context.Context, n int) (int, error) { return n * n, nil })
	c := locustest.New(t, locustest.Functions(square))
	_, err := client.NewFunc[string, int]("square").Call(t.Context(), c.DB, "no number")
	require.Error(t, err)

	resp, err := http.Get("http://" + c.Nodes[0].HTTPAddr() + "/metrics")
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return string(text)
}
