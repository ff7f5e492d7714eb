package tableload

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestAppIsThatOfTheREADME compares the whole file that the README shows, with its table, procedure and view.
// The seats of the benchmark also have a hall, because PostgreSQL uses one table for all workloads that sell them.
func TestAppIsThatOfTheREADME(t *testing.T) {
	readme, err := os.ReadFile("../../README.md")
	require.NoError(t, err)
	app := regexp.MustCompile("(?s)```ts\n(import .*?)```").FindSubmatch(readme)
	require.NotNil(t, app)
	require.Regexp(t, `(?s)const reserve = procedure.*const mine = view`, string(app[1]))
	require.Contains(t, strings.Replace(appSource, `, hall: "string?"`, "", 1), string(app[1]))
}

func TestWrongAnswersFail(t *testing.T) {
	for _, workload := range []string{"key", "get", "list", "page", "reserve", "sale", "mine", "tenants"} {
		answer, other := Size(200).Answer(workload, 1), Size(300).Answer(workload, 2)
		require.NoError(t, Check(Size(200).Answer(workload, 1), answer, nil))
		require.Error(t, Check(other, answer, nil), workload)

		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(answer) }))
		defer node.Close()
		conn, err := net.Dial("tcp", node.Listener.Addr().String())
		require.NoError(t, err)
		defer conn.Close()
		do := ByHTTP(conn)
		require.NoError(t, do(t.Context(), workload, answer))
		require.ErrorContains(t, do(t.Context(), workload, other), "instead of", workload)
	}
}
