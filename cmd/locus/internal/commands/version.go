package commands

import (
	"cmp"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
)

// release is the version of a released binary. Main sets it before any command runs.
var release string

// versionJSON is the version in --output json.
type versionJSON struct {
	Version  string `json:"version"`
	Revision string `json:"revision,omitempty"`
	Modified bool   `json:"modified,omitempty"`
	Go       string `json:"go"`
	OS       string `json:"os"`
	Arch     string `json:"arch"`
}

// version describes this binary, from the metadata that the build has left in it.
func version() versionJSON {
	v := versionJSON{Version: "dev", Go: runtime.Version(), OS: runtime.GOOS, Arch: runtime.GOARCH}
	if info, ok := debug.ReadBuildInfo(); ok {
		if m := info.Main.Version; m != "" && m != "(devel)" {
			v.Version = m
		}
		for _, s := range info.Settings {
			switch s.Key {
			case "vcs.revision":
				v.Revision = s.Value
			case "vcs.modified":
				v.Modified = s.Value == "true"
			}
		}
	}
	v.Version = cmp.Or(release, v.Version)
	return v
}

// line formats the version as text, also for --version.
func (v versionJSON) line() string { return v.Version + " " + v.Go + " " + v.OS + "/" + v.Arch }

func versionCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version of this binary",
		Example: "  locus version\n  locus version --output json", Args: cli.ExactArgs(0),
		RunE: func(*cobra.Command, []string) error {
			v := version()
			return env.PrintResult(v, "locus %s\n", v.line())
		},
	}
}
