package fncmd

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/build/project"
	"github.com/locuskv/locus/cmd/locus/internal/build/scaffold"
)

func TestAppName(t *testing.T) {
	for _, language := range []string{"ts-app", "go-app"} {
		dir := filepath.Join(t.TempDir(), "checkout")
		_, err := scaffold.Write(dir, language, "shop")
		require.NoError(t, err)
		p, err := project.Open(dir)
		require.NoError(t, err)
		requireName := func(flag, want string) {
			t.Helper()
			got, err := appName(flag, p)
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
		requireName("staging", "staging")
		requireName("", "shop")

		settings := filepath.Join(dir, project.SettingsFile)
		require.NoError(t, os.WriteFile(settings, []byte(`{"name": "shop"}`), 0o600))
		_, err = appName("", p)
		require.ErrorContains(t, err, `unknown field "name"`)

		require.NoError(t, os.Remove(settings))
		requireName("", "checkout")
	}
}
