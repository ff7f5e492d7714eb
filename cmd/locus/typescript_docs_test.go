//go:build integration

package main

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/locustest"
)

// TestTypeScriptGuide checks the types of the guide's functions and of those that test the SDK, and runs the former on a node.
func TestTypeScriptGuide(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/guide/typescript.md")
	require.NoError(t, err)
	var source strings.Builder
	for _, block := range regexp.MustCompile("(?s)```ts\n(.*?)```").FindAllSubmatch(page, -1) {
		source.Write(block[1])
	}
	dir, address := newProject(t, "ts"), locustest.New(t).Addrs()[0]
	save(t, dir, "guide.ts", source.String())
	require.NoError(t, os.CopyFS(dir+"/sdk", os.DirFS("internal/jsbuild/testdata")))
	_, examples, _ := strings.Cut(string(page), "## Procedures")
	script := exec.Command("sh", "-ec", `npm run check
		locus fn build guide.ts --to guide.wasm
		locus fn register guide.wasm
		`+shellBlocks(examples)+`
		locus fn call visit --key page/home '"ann"'
		locus fn run revenue -k seats
		locus fn run cheap 5000 -k seats --stream`)
	script.Dir, script.Env = dir, append(append(os.Environ(), newTour(t).env...), "LOCUS_ADDR="+address)
	var notes strings.Builder
	script.Stderr = &notes
	out, err := script.Output()
	require.NoError(t, err, "%s%s", out, &notes)
	require.Contains(t, string(out), `{"buyer":"bob","cents":4000,"id":"A1"}`+"\n1\n4000\n\"A1\"\n")
	require.Eventually(t, func() bool {
		return strings.TrimSpace(locus(t, map[string]string{"LOCUS_ADDR": address}, "get", "revenue").out) == "4000"
	}, time.Minute, 50*time.Millisecond, "the trigger has not run")
}
