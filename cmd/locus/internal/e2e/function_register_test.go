//go:build integration

package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const everythingModule = "../../../../udf/wasm/testdata/everything.wasm"

func TestRegisterWholeModule(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		do := func(line string) answer { return locus(t, env, strings.Fields(line)...) }
		module, err := os.ReadFile(everythingModule)
		require.NoError(t, err)
		renamed := filepath.Join(t.TempDir(), "next.wasm")
		require.NoError(t, os.WriteFile(renamed, bytes.Replace(module, []byte("function keys"), []byte("function list"), 1), 0o600))

		first := do("fn register " + everythingModule)
		require.Regexp(t, `^registered keys version 1 \(map, .*\)
registered misc version 1 \(read-write, .*\)
registered panic version 1 \(pure, .*\)
registered scan version 1 \(read-only, .*\)
$`, first.out, first.err)
		require.Regexp(t, `(?s)^\[.*"name": ?"misc",\s*"version": ?2,[^}]*"active": ?false`, do("fn register --inactive -o json "+renamed).out)
		require.Contains(t, do("fn register "+renamed).err, `the module has no function "keys", which still runs version 1`)
		back := do("fn register " + everythingModule)
		require.Equal(t, first.out, back.out)
		require.Contains(t, back.err, `the module has no function "list"`)
		require.Contains(t, do("fn register").err, "takes 1 or 2 arguments, not 0")

		// A job keeps its version, which each change of the active one must point out.
		succeeds(t, env, "schedule create audit misc --raw --key k --cron @daily")
		require.Contains(t, do("fn rollback misc").err, "schedule audit still runs misc version 1")
		require.Empty(t, do("fn activate misc 1").err)
		require.Contains(t, do("fn activate misc 2").err, "locus job resume audit --version 2")
	})
}

func TestLogsTellCrashesFromRefusals(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		do := func(line string) answer { return locus(t, env, strings.Fields(line)...) }
		require.Zero(t, do("fn register "+everythingModule).code)
		do("put k v").is(t, "")
		require.Contains(t, do("fn run keys --stream --raw").err, "a letter is needed")
		require.NotZero(t, do("fn call panic --raw x").code)
		require.Regexp(t, `: failed: .*a letter is needed`, do("fn logs keys --failed").out)
		require.Contains(t, do("fn logs keys -o json").out, `"failure":"argument"`)
		do("fn logs keys --crashed").is(t, "")
		require.Contains(t, do("fn logs panic --crashed").out, ": crashed: ")
		require.Equal(t, do("fn logs panic --crashed").out, do("fn logs panic --failed").out)
	})
}
