package backup

import (
	"encoding/json"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestWrongManifests: a manifest is believed only if it covers each keyspace without a gap, and names files of its own
// backup.
func TestWrongManifests(t *testing.T) {
	sum := make([]byte, 32)
	good := func() *manifest {
		one := func(name, first string) file {
			return file{Name: "data/" + name, stored: stored{Sum: sum, Stored: 100}, First: []byte(first), Records: 1, Bytes: 1}
		}
		return &manifest{
			plan: plan{
				Backup: "id", Cluster: "cluster", Keyspaces: []keyspace{{Name: "a", ID: 5}, {Name: "b", ID: 7, Hashed: true}},
				Parts: []part{{Keyspace: 5, Files: []file{one("1", "b"), one("2", "c")}}, {Keyspace: 5, Start: []byte("m"), Files: []file{one("3", "m")}}, {Keyspace: 7}},
			},
			Functions: []function{{Name: "f", File: "functions/1", stored: stored{Sum: sum, Stored: 100}}},
		}
	}
	require.NoError(t, good().check("cluster", "id"))
	require.Error(t, good().check("cluster", "other"))
	require.Error(t, good().check("other", "id"))
	foreign := good()
	foreign.Backup = "\x1b]0;title\a" // would change the terminal's title
	require.NotContains(t, foreign.check("cluster", "id").Error(), "\x1b")
	for what, change := range map[string]func(m *manifest){
		"no name":            func(m *manifest) { m.Keyspaces[0].Name = "" },
		"one id twice":       func(m *manifest) { m.Keyspaces[1].ID = 5 },
		"a wrong group":      func(m *manifest) { m.Keyspaces[0].Length = -1 },
		"no first part":      func(m *manifest) { m.Parts = m.Parts[1:] },
		"no last part":       func(m *manifest) { m.Parts = m.Parts[:2] },
		"an unknown part":    func(m *manifest) { m.Parts[2].Keyspace = 8 },
		"parts in disorder":  func(m *manifest) { m.Parts[1].Start = nil },
		"parts come back":    func(m *manifest) { m.Parts = append(m.Parts, part{Keyspace: 5, Start: []byte("x")}) },
		"a gap at the start": func(m *manifest) { m.Parts[0].Start = []byte("a") },
		"files in disorder":  func(m *manifest) { m.Parts[0].Files[1].First = []byte("b") },
		"a file before":      func(m *manifest) { m.Parts[1].Files[0].First = []byte("l") },
		"a file behind":      func(m *manifest) { m.Parts[0].Files[1].First = []byte("m") },
		"a file elsewhere":   func(m *manifest) { m.Parts[0].Files[0].Name = "data/../../other/data/1" },
		"no checksum":        func(m *manifest) { m.Parts[0].Files[0].Sum = nil },
		"a negative size":    func(m *manifest) { m.Parts[0].Files[0].Stored = -1 },
		"a huge file":        func(m *manifest) { m.Parts[0].Files[0].Stored = math.MaxInt64 },
		"a huge module":      func(m *manifest) { m.Functions[0].Stored = math.MaxInt64 },
		"too many records":   func(m *manifest) { m.Parts[0].Files[0].Records = math.MaxInt64 },
		"too many bytes":     func(m *manifest) { m.Parts[0].Files[0].Bytes = math.MaxInt64 },
		"a wrong dropped":    func(m *manifest) { m.Dropped = []string{"\x1b]0;title\a"} },
		"a wrong choice":     func(m *manifest) { m.Selected = []string{"\x1b]0;title\a"} },
		"a module elsewhere": func(m *manifest) { m.Functions[0].File = "/etc/passwd" },
	} {
		m := good()
		change(m)
		require.Error(t, m.check("cluster", "id"), what)
	}
}

// TestUnknownRestrictionIsRefused: a grant of a later release would allow more without the field.
func TestUnknownRestrictionIsRefused(t *testing.T) {
	m := manifest{Users: json.RawMessage(`[{"name":"a","grants":[{"permission":"read","keyspace":"*","until":1}]}]`)}
	_, err := m.users()
	require.ErrorContains(t, err, "later release")
}
