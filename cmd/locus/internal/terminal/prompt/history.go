package prompt

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/secret"
)

// History holds the lines of earlier sessions, in a directory that only its user can read.
//
// The directory has numbered files of up to segmentSize each, of which the newest two are kept. Shells that run at the
// same time append whole lines to the newest file, or create the next one under the same name. So no line is lost, and
// no lock is needed.
type History struct{ dir string }

// segmentSize is the size at which a shell begins the next file: about a thousand lines, as many as the editor keeps.
const segmentSize = 64 << 10

// StateDir returns the directory for the state of program: below XDG_STATE_HOME or ~/.local/state, or at the usual
// place of macOS. It returns "" if the environment names no home directory.
func StateDir(getenv func(string) string, program string) string {
	under := func(home string, path ...string) string {
		if !filepath.IsAbs(home) {
			return ""
		}
		return filepath.Join(append(append([]string{home}, path...), program)...)
	}
	if dir := under(getenv("XDG_STATE_HOME")); dir != "" {
		return dir
	}
	if runtime.GOOS == "darwin" {
		return under(getenv("HOME"), "Library", "Application Support")
	}
	return under(getenv("HOME"), ".local", "state")
}

// NewHistory returns a history in dir, which is created with the first line. With "" nothing is kept.
func NewHistory(dir string) *History { return &History{dir: dir} }

// Lines returns the lines of the files, the oldest first. Unreadable files are skipped.
func (h *History) Lines() []string {
	var out []string
	for _, name := range h.segments() {
		b, err := os.ReadFile(name)
		if err != nil {
			continue
		}
		for line := range bytes.Lines(b) {
			if s := strings.ToValidUTF8(strings.TrimRight(string(line), "\r\n"), ""); s != "" {
				out = append(out, s)
			}
		}
	}
	return out
}

// Add stores a line, unless it begins with a space or contains a token.
func (h *History) Add(line string) error {
	if h.dir == "" || !Kept(line) {
		return nil
	}
	if err := os.MkdirAll(h.dir, 0o700); err != nil {
		return err
	}
	f, err := h.newest()
	if err != nil {
		return err
	}
	// The line is one write to a file that is open for appending, so lines of two shells don't mix.
	_, err = f.WriteString(line + "\n")
	closed := f.Close()
	if err == nil {
		err = closed
	}
	return err
}

// Kept says whether the history stores a line. Users begin a line with a space to keep it out of the history.
// A line with a token is never stored.
func Kept(line string) bool {
	return line != "" && line[0] != ' ' && !strings.ContainsAny(line, "\r\n") && !secret.In(line)
}

// newest opens the file for the next line, and removes files that are too old.
func (h *History) newest() (*os.File, error) {
	segments := h.segments()
	number := 1
	if n := len(segments); n > 0 {
		number = segmentNumber(segments[n-1])
		if info, err := os.Stat(segments[n-1]); err == nil && info.Size() >= segmentSize {
			number++
			for _, old := range segments[:n-1] {
				_ = os.Remove(old) // if this fails, the file is removed together with the next one
			}
		}
	}
	return os.OpenFile(filepath.Join(h.dir, fmt.Sprintf(segmentName, number)), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
}

const segmentName = "history.%d"

// segments returns the names of the files, the oldest first.
func (h *History) segments() []string {
	if h.dir == "" {
		return nil
	}
	files, err := os.ReadDir(h.dir)
	if err != nil {
		return nil
	}
	var names []string
	for _, f := range files {
		if segmentNumber(f.Name()) > 0 {
			names = append(names, filepath.Join(h.dir, f.Name()))
		}
	}
	slices.SortFunc(names, func(a, b string) int { return segmentNumber(a) - segmentNumber(b) })
	return names
}

// segmentNumber returns the number of a history file, or 0 for any other file.
func segmentNumber(name string) int {
	n := 0
	if _, err := fmt.Sscanf(filepath.Base(name), segmentName, &n); err != nil || filepath.Base(name) != fmt.Sprintf(segmentName, n) {
		return 0
	}
	return n
}
