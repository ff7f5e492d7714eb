package engine

import (
	"cmp"
	"fmt"
	"runtime/debug"
)

// testedReleases has the releases that go.mod requires. The engine uses private fields and log messages of these
// modules, which any other release may change. Writes could then stop without an error.
var testedReleases = map[string]string{
	"github.com/dgraph-io/badger/v4":    "v4.9.6",
	"github.com/dgraph-io/ristretto/v2": "v2.4.2",
}

// readBuildInfo is a variable for tests.
var readBuildInfo = debug.ReadBuildInfo

// CheckDependencies returns an error if the program was built with a release of Badger or ristretto that the engine was
// not tested with. The go.mod of a program that embeds a node can select one. A program that was built without modules
// does not know its releases, and passes. OpenBadger makes this check before it touches its directory.
func CheckDependencies() error {
	info, ok := readBuildInfo()
	if !ok {
		return nil
	}
	for _, required := range info.Deps {
		tested, pinned := testedReleases[required.Path]
		used := cmp.Or(required.Replace, required)
		isTested := used.Path == required.Path && used.Version == tested
		if pinned && !isTested {
			return fmt.Errorf("engine: this program was built with %s %s, which Locus was not tested with; "+
				`add "replace %s => %[3]s %s" to its go.mod`, used.Path, used.Version, required.Path, tested)
		}
	}
	return nil
}
