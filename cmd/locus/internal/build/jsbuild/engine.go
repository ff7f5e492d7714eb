package jsbuild

import (
	"crypto/sha256"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// The adapter depends on how this build of the engine represents values and lays out its memory, which the package does
// not promise to keep. To change the version, check adapter/engine.h and adapter/rows.c.
const (
	enginePackage = "quickjs-wasi"
	engineVersion = "3.11.1"
	engineSHA256  = "620dec23ff7e306113f6c5512f7db94aa1539700a4c5e6e8fe6c2290457d33e8"
	// engineStackTop ends the part of the memory that holds nothing between calls. That part begins at the second page.
	engineStackTop = 1 << 20
)

const installEngine = `run "npm install --save-exact ` + enginePackage + "@" + engineVersion + `"`

//go:embed adapter.wasm
var adapterCode []byte

// readEngine finds the engine as Node.js finds a package: in node_modules of a directory or of one above it.
func readEngine(project string) ([]byte, error) {
	for dir := project; ; dir = filepath.Dir(dir) {
		file := filepath.Join(dir, "node_modules", enginePackage, "quickjs.wasm")
		code, err := os.ReadFile(file)
		switch {
		case err == nil && fmt.Sprintf("%x", sha256.Sum256(code)) != engineSHA256:
			return nil, fmt.Errorf("%s is not the JavaScript engine of version %s: %s", file, engineVersion, installEngine)
		case !errors.Is(err, fs.ErrNotExist):
			return code, err
		case dir == filepath.Dir(dir):
			return nil, fmt.Errorf("the JavaScript engine is not installed: in %s, %s", project, installEngine)
		}
	}
}
