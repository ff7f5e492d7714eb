package scaffold

import (
	"bytes"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/locuskv/locus"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

//go:embed all:templates
var templates embed.FS

// Languages lists the languages with an SDK.
var Languages = []string{"ts", "go", "rust", "c"}

// settings are the files that an app takes from the template of its language.
var settings = []string{".gitignore", "package.json", "tsconfig.json", "go.mod", "locus/go.mod"}

// maxName is the maximum length of a function's name in bytes.
const maxName = 100

// CheckName refuses a name that is not valid for a function, a directory, a Go module and a make target.
func CheckName(name string) error {
	switch {
	case name == "":
		return errors.New("the name is empty")
	case len(name) > maxName:
		return fmt.Errorf("the name has %d bytes, more than the limit of %d", len(name), maxName)
	case !regexp.MustCompile(`^[a-zA-Z0-9][\w-]*$`).MatchString(name):
		return fmt.Errorf("the name %q may contain only letters, digits, '-' and '_', and must begin with a letter or digit", name)
	}
	return nil
}

// Write creates a project in a directory that does not exist yet or is empty, and returns the names of its files. With "ts-app" or
// "go-app" as language, the project is an app.
func Write(dir, language, name string) (files []string, err error) {
	if !slices.Contains(Languages, language) && language != "ts-app" && language != "go-app" {
		return nil, fmt.Errorf("unknown language %q: must be one of %s", language, strings.Join(Languages, ", "))
	}
	if err := CheckName(name); err != nil {
		return nil, err
	}
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		return nil, fmt.Errorf("%s exists and is a file: choose another directory", dir)
	}
	there, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if len(there) > 0 {
		return nil, fmt.Errorf("%s exists and is not empty", dir)
	}
	project, err := contents(language, name)
	if err != nil {
		return nil, err
	}
	for file, text := range project {
		files = append(files, file)
		at := filepath.Join(dir, filepath.FromSlash(file))
		if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
			return nil, err
		}
		mode := fs.FileMode(0o644)
		if path.Ext(file) == ".sh" {
			mode = 0o755
		}
		if err := os.WriteFile(at, text, mode); err != nil {
			return nil, err
		}
	}
	slices.Sort(files)
	return files, nil
}

// contents returns the files of a project by their names.
func contents(language, name string) (map[string][]byte, error) {
	out := make(map[string][]byte)
	base, app := strings.CutSuffix(language, "-app")
	err := fs.WalkDir(templates, "templates", func(p string, e fs.DirEntry, err error) error {
		dir, file, _ := strings.Cut(strings.TrimSuffix(strings.TrimPrefix(p, "templates/"), ".txt"), "/")
		wanted := dir == language || dir == base && slices.Contains(settings, file) || dir == "app" && app
		if err != nil || e.IsDir() || !wanted {
			return err
		}
		text, err := fs.ReadFile(templates, p)
		out[strings.ReplaceAll(file, "NAME", name)] = []byte(strings.ReplaceAll(string(text), "NAME", name))
		return err
	})
	if err != nil {
		return nil, err
	}
	return out, addSDK(out, base)
}

// sdk maps the directories of an SDK in udf.GuestSources to their places in a project.
var sdk = map[string]map[string]string{
	"ts":   {"guest/typescript": "locus", "guest/typescript/runtime": "locus/runtime"},
	"c":    {"guest/c": "."},
	"rust": {"guest/rust": "locus", "guest/rust/src": "locus/src"},
	"go": {
		"guest": "locus/udf/guest", "guest/bare": "locus/udf/guest/bare", "guest/guesttest": "locus/udf/guest/guesttest",
		"internal/shape": "locus/udf/internal/shape", "internal/coder": "locus/udf/internal/coder",
		"internal/memstore": "locus/udf/internal/memstore", "internal/rows": "locus/udf/internal/rows",
		"internal/colbatch": "locus/udf/internal/colbatch", "guest/app": "locus/udf/guest/app",
	},
}

// HasOtherSDK reports whether the files of the SDK in a project differ from those that Write creates.
func HasOtherSDK(dir string) bool {
	files := make(map[string][]byte)
	for _, language := range Languages {
		_ = addSDK(files, language) // it reads only embedded files
	}
	for file, want := range files {
		have, err := os.ReadFile(filepath.Join(dir, filepath.FromSlash(file)))
		have = bytes.ReplaceAll(have, []byte("\r\n"), []byte("\n")) // Git may have converted the line ends
		if err == nil && !bytes.Equal(have, want) {
			return true
		}
	}
	return false
}

func addSDK(out map[string][]byte, language string) error {
	for from, to := range sdk[language] {
		if err := addDirectory(out, udf.GuestSources(), from, to); err != nil {
			return err
		}
	}
	if language != "go" {
		return nil
	}
	out["locus/txn/txn.go"] = []byte(txn.Source())
	// The project has no client, so its tests also get the variant of each package that is meant for WebAssembly.
	return fs.WalkDir(locus.GuestSources(), ".", func(file string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || strings.HasSuffix(file, "_test.go") {
			return err
		}
		text, err := fs.ReadFile(locus.GuestSources(), file)
		if !bytes.HasPrefix(text, []byte("//go:build !wasip1\n")) {
			out["locus/"+strings.Replace(file, "_wasip1.go", ".go", 1)] = text
		}
		return err
	})
}

// addDirectory adds the files of a directory, without its tests and subdirectories.
func addDirectory(out map[string][]byte, sources fs.FS, from, to string) error {
	entries, err := fs.ReadDir(sources, from)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.IsDir() || strings.HasSuffix(e.Name(), "_test.go") {
			continue
		}
		if out[path.Join(to, e.Name())], err = fs.ReadFile(sources, path.Join(from, e.Name())); err != nil {
			return err
		}
	}
	return nil
}
