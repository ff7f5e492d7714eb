package benchcmd

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
)

// appendAndRead is a correct history, without its last line.
const appendAndRead = `{:index 0, :time 1, :type :invoke, :process 0, :f :txn, :value [[:append "x" 1]]}
{:index 1, :time 2, :type :ok, :process 0, :f :txn, :value [[:append "x" 1]], :via "", :id 0, :client 1}
{:index 2, :time 3, :type :invoke, :process 0, :f :txn, :value [[:r "x" nil]]}
{:index 3, :time 4, :type :ok, :process 0, :f :txn, :value [[:r "x" [1]]], :via "", :id 1, :client 1}
`

// checkHistory runs "locus check history" on a file with the given text.
func checkHistory(t *testing.T, text string, flags ...string) (status int, stdout, stderr string) {
	path := filepath.Join(t.TempDir(), "lists.edn")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	var out, errs strings.Builder
	env := &cli.Env{Streams: cli.Streams{Out: &out, Err: &errs, Getenv: func(string) string { return "" }}}
	root := &cobra.Command{Use: "locus", SilenceErrors: true, SilenceUsage: true}
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error { return env.Validate(cmd) }
	root.AddCommand(CheckCommand(env))
	status = env.Execute(t.Context(), env.Bind(root), append([]string{"check", "history", path}, flags...))
	return status, out.String(), errs.String()
}

func TestCheckHistory(t *testing.T) {
	const good = appendAndRead + `{:index 4, :time 4, :type :info, :process :nemesis, :f :end, :value ""}`
	const wrongRegister = `{:index 0, :time 1, :type :invoke, :process 0, :key "r", :f :read, :value nil}
{:index 1, :time 2, :type :ok, :process 0, :key "r", :f :read, :value "a", :timestamp 1, :id 0, :client 0}
{:index 2, :time 2, :type :info, :process :nemesis, :f :end, :value ""}`
	stale := strings.Replace(good, `"x" [1]`, `"x" []`, 1)
	for name, c := range map[string]struct {
		text, want string
		status     int
		violation  bool
	}{
		"correct":                 {good, "nothing wrong", 0, false},
		"another workload failed": {strings.Replace(good, `:value ""`, `:value "a job was lost"`, 1), `its run failed: "a job was lost"`, 0, false},
		"stale read":              {stale, "violation: history: stale read", 1, true},
		"wrong register":          {wrongRegister, "not linearizable", 1, true},
		"truncated":               {appendAndRead, "lists.edn:5: the file is empty or truncated", 1, false},
		"no operations":           {`{:index 0, :time 0, :type :info, :process :nemesis, :f :end, :value ""}`, "nothing was checked", 1, false},
		"only unknown outcomes":   {strings.ReplaceAll(good, ":type :ok", `:type :info, :observed [[:r "x" []]]`), "nothing was checked", 1, false},
		"a number appended twice": {strings.Replace(good, `:r "x" [1]`, `:append "x" 1`, 1), "malformed", 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			status, stdout, stderr := checkHistory(t, c.text)
			require.Equal(t, c.status, status, stderr)
			require.Contains(t, stdout+stderr, c.want)
			require.Equal(t, name == "correct", strings.Contains(stdout, "nothing wrong"))

			status, stdout, _ = checkHistory(t, c.text, "--output", "json")
			var got historyJSON
			require.NoError(t, json.Unmarshal([]byte(stdout), &got))
			require.Equal(t, c.status, status)
			require.Equal(t, c.status == 0, got.OK)
			require.Equal(t, c.violation, got.Violation)
		})
	}

	page := filepath.Join(t.TempDir(), "page.html")
	_, stdout, _ := checkHistory(t, stale, "--page", page)
	require.Contains(t, stdout, page)
	drawn, err := os.ReadFile(page)
	require.NoError(t, err)
	require.Contains(t, string(drawn), "Anomaly: stale read")

	status, _, stderr := checkHistory(t, good, "--page", filepath.Join(page, "below a file"))
	require.Equal(t, 1, status)
	require.Contains(t, stderr, "writing the page")
	status, _, _ = checkHistory(t, good, "--page", filepath.Join(t.TempDir(), "lists.edn"))
	require.Equal(t, cli.StatusUsage, status)
}
