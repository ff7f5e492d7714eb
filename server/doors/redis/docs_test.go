//go:build integration

package redisdoor_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/server/doors/doctest"
	"github.com/locuskv/locus/server/doors/doorstest"
)

// TestDocumentation runs the commands of docs/reference/redis.md as they stand there, and compares the answers with those that
// redis-cli shows on a terminal.
func TestDocumentation(t *testing.T) {
	program := testflag.Program(t, "redis-cli")
	script, want, err := doctest.Script("../../../docs/reference/redis.md")
	require.NoError(t, err)
	require.Greater(t, strings.Count(want, "$ "), 7)
	host, port, _ := strings.Cut(doorstest.Start(t).Nodes[0].RedisAddr(), ":")
	bin := t.TempDir()
	terminal := fmt.Sprintf("#!/bin/sh\nexec %s --no-raw -h %s -p %s \"$@\"\n", program, host, port)
	require.NoError(t, os.WriteFile(filepath.Join(bin, "redis-cli"), []byte(terminal), 0o700))
	c := exec.CommandContext(t.Context(), "sh", "-c", script)
	c.Dir, c.Env = bin, append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"))
	out, err := c.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Equal(t, want, string(out))
}
