package e2e

import (
	"strings"
	"testing"
)

// TestUpgradeWithNothingToDo: the commands say plainly that there is no later version, and what is wrong with nodes of a
// release without versions.
func TestUpgradeWithNothingToDo(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		do := func(line string) answer { return locus(t, env, strings.Fields(line)...) }
		const nothing = "version    22\nnext       nothing to do: no node supports a later one\n"
		do("upgrade status").is(t, nothing)
		do("upgrade finish").is(t, nothing)
		do("upgrade finish -o json").is(t, "{\n  \"cluster_version\": 22,\n  \"next_version\": 0,\n  \"preparing\": false,\n  \"awaited\": []\n}\n")
		do("upgrade finish now").fails(t, "takes no arguments")
	})
}
