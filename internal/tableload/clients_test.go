package tableload

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReserveIsThatOfTheREADME(t *testing.T) {
	readme, err := os.ReadFile("../../README.md")
	require.NoError(t, err)
	reserve := regexp.MustCompile(`(?s)export const reserve = .*?\n}\);`).Find(readme)
	require.NotEmpty(t, reserve)
	require.Contains(t, appSource, string(reserve))
}

func TestWrongAnswersFail(t *testing.T) {
	for _, workload := range []string{"key", "get", "list", "page", "reserve", "sale", "tenants"} {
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
