// Package project builds the source of functions into a WebAssembly module, runs the test programs of its language, and
// watches its files. It knows nothing of clusters. Start reading at Open.
package project

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/cmd/locus/internal/build/jsbuild"
)

// TestsFile is the name of a project's file of calls and their expected output.
const TestsFile = "tests.txt"

// SettingsFile is the name of a project's optional file of settings, such as {"app": "shop"}.
const SettingsFile = "locus.json"

// Project is a directory with the source of a module.
type Project struct {
	Dir      string
	Output   string    // the file that Build writes
	CacheDir string    // for compiled code; it may be empty
	Log      io.Writer // receives the output of compilers and tests

	entry   string // of TypeScript or JavaScript
	name    string // DIRNAME.wasm
	compile func(context.Context) ([]byte, error)
	// inputs are the files that the last successful build has bundled. Watch reads them during builds.
	inputs atomic.Pointer[[]string]
}

// Open finds out how to build a directory, or an entry file in TypeScript or JavaScript.
func Open(path string) (*Project, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	p := &Project{Dir: filepath.Clean(path), Log: io.Discard}
	entry, hasEntry := jsbuild.Entry(path)
	switch {
	case !info.IsDir() && IsScript(path):
		p.Dir = filepath.Dir(path)
		p.entry = path
		p.compile = p.bundle
	case !info.IsDir():
		return nil, fmt.Errorf("%s is not a TypeScript or JavaScript file; for other languages, name the project's directory", path)
	case hasEntry:
		p.entry, p.compile = entry, p.bundle
	case p.has("build.sh"):
		p.compile = p.runScript
	case p.has("*.go"):
		p.compile = p.buildGo
	default:
		return nil, fmt.Errorf(`the directory %q has no main.ts, main.js, build.sh or Go files; "locus fn new" creates a project`, path)
	}
	dir, err := filepath.Abs(p.Dir)
	p.name = filepath.Base(dir) + ".wasm"
	p.Output = filepath.Join(p.Dir, p.name)
	return p, err
}

// App returns the name of the project's app: that in its settings, or else that of its directory.
func (p *Project) App() (string, error) {
	name, err := AppIn(p.Dir)
	return cmp.Or(name, strings.TrimSuffix(p.name, ".wasm")), err
}

// AppIn returns the name that the settings in a directory give their app, or "" if they give none.
func AppIn(dir string) (string, error) {
	file := filepath.Join(dir, SettingsFile)
	text, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	} else if err != nil {
		return "", err
	}

	// A misspelled field is refused, because the deploy would otherwise create a second app.
	var settings struct{ App string }
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&settings); err != nil {
		return "", fmt.Errorf(`%s must have the form {"app": "shop"}: %w`, file, err)
	}
	return settings.App, nil
}

// IsScript reports whether a file has the extension of TypeScript or JavaScript.
func IsScript(file string) bool { return slices.Contains(scriptExtensions, filepath.Ext(file)) }

// Build returns the project's module, and writes it to Output.
func (p *Project) Build(ctx context.Context) ([]byte, error) {
	module, err := p.compile(ctx)
	if err != nil {
		return nil, err
	}
	return module, os.WriteFile(p.Output, module, 0o644)
}

func (p *Project) bundle(ctx context.Context) ([]byte, error) {
	result, err := jsbuild.Build(ctx, p.entry, jsbuild.Options{CacheDir: p.CacheDir, Log: p.Log})
	if err == nil {
		p.inputs.Store(&result.Inputs)
	}
	return result.Module, err
}

// runScript runs build.sh, in which users keep the options of their compiler. The script does not follow when its directory
// is renamed, so if it writes exactly one module, that is the result, whatever its name.
func (p *Project) runScript(ctx context.Context) ([]byte, error) {
	before := p.files("*.wasm")
	command := []string{"./build.sh"}
	if info, err := os.Stat(filepath.Join(p.Dir, "build.sh")); err == nil && info.Mode()&0o100 == 0 {
		command = []string{"sh", "build.sh"}
	}
	if err := p.run(ctx, nil, command...); err != nil {
		return nil, p.withRemedy(err)
	}
	var written []string
	for name, at := range p.files("*.wasm") {
		if !at.Equal(before[name]) {
			written = append(written, name)
		}
	}
	name := p.name
	if len(written) == 1 {
		name = written[0]
	}
	module, err := os.ReadFile(filepath.Join(p.Dir, name))
	if errors.Is(err, os.ErrNotExist) {
		err = fmt.Errorf("build.sh did not write %s", name)
	}
	return module, err
}

func (p *Project) buildGo(ctx context.Context) ([]byte, error) {
	output, err := filepath.Abs(p.Output)
	if err != nil {
		return nil, err
	}
	err = p.run(ctx, []string{"GOOS=wasip1", "GOARCH=wasm", "CGO_ENABLED=0"},
		"go", "build", "-buildmode=c-shared", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", output, ".")
	if err != nil {
		return nil, p.withRemedy(err)
	}
	return os.ReadFile(output)
}

// withRemedy adds to the error of a build how to install the project's compiler, if that is missing.
func (p *Project) withRemedy(err error) error {
	for _, c := range []struct{ sources, program, remedy string }{
		{"*.go", "go", "install Go from https://go.dev/dl"},
		{"Cargo.toml", "rustc", `install Rust from https://rustup.rs, and run "rustup target add wasm32-unknown-unknown"`},
		{"*.c", "clang", "install clang and lld (Debian: apt-get install clang lld; macOS: brew install llvm lld)"},
		{"*.c", "wasm-ld", "install lld (Debian: apt-get install lld; macOS: brew install lld)"},
	} {
		if _, missing := exec.LookPath(c.program); missing != nil && p.has(c.sources) {
			return fmt.Errorf("%w; %s is not in PATH: %s", err, c.program, c.remedy)
		}
	}
	return err
}

// testingVariable is set for test programs, so that one which runs "locus fn test" does not start itself again.
const testingVariable = "LOCUS_FN_TESTING"

// Test runs "npm test" or "go test", if the project has such tests, and returns which of them it ran.
func (p *Project) Test(ctx context.Context) (program string, err error) {
	var manifest struct{ Scripts struct{ Test string } }
	if text, err := os.ReadFile(filepath.Join(p.Dir, "package.json")); err == nil {
		if err := json.Unmarshal(text, &manifest); err != nil {
			return "", fmt.Errorf("package.json: %w", err)
		}
	}
	env := []string{testingVariable + "=1"}
	switch script := manifest.Scripts.Test; {
	case os.Getenv(testingVariable) != "":
	case script != "" && !strings.Contains(script, "no test specified"): // "npm init" writes a script that only fails
		return "npm test", p.run(ctx, env, "npm", "test", "--silent")
	case p.has("*.go"):
		if p.has("build.sh") {
			env = append(env, "GOWORK=off") // as in the script of a new project
		}
		return "go test", p.run(ctx, env, "go", "test", "./...")
	}
	return "", nil
}

// run runs a program in the project's directory. If ctx ends, so do the program and its children.
func (p *Project) run(ctx context.Context, env []string, command ...string) error {
	c := exec.CommandContext(ctx, command[0], command[1:]...)
	c.Dir = p.Dir
	c.Stdout = p.Log
	c.Stderr = p.Log
	c.WaitDelay = time.Second
	c.Env = append(c.Environ(), env...)
	if err := runGroup(c); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return fmt.Errorf("%s failed: %w", strings.Join(command[:min(2, len(command))], " "), err)
	}
	return nil
}

func (p *Project) has(pattern string) bool { return len(p.files(pattern)) > 0 }

// files returns the modification times of the files in Dir whose names match a pattern.
func (p *Project) files(pattern string) map[string]time.Time {
	found := make(map[string]time.Time)
	entries, _ := os.ReadDir(p.Dir) // a directory that can't be read has no files
	for _, e := range entries {
		match, _ := filepath.Match(pattern, e.Name())
		if info, err := e.Info(); match && err == nil {
			found[e.Name()] = info.ModTime()
		}
	}
	return found
}
