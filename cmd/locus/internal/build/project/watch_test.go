package project

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func write(t *testing.T, dir, name, text string) {
	t.Helper()
	file := filepath.Join(dir, name)
	require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o700))
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
}

// watch watches a project in fake time. Each round reads main.ts and then calls work. The result returns what the
// rounds have read since it was last called.
func watch(t *testing.T, p *Project, work func(context.Context)) func() []string {
	read := make(chan string, 100)
	go p.Watch(t.Context(), func(ctx context.Context) {
		text, _ := os.ReadFile(filepath.Join(p.Dir, "main.ts"))
		read <- string(text)
		work(ctx)
	})
	return func() (texts []string) {
		time.Sleep(10 * scanPause)
		synctest.Wait()
		for len(read) > 0 {
			texts = append(texts, <-read)
		}
		return texts
	}
}

func TestWatchSeesEachKindOfSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, outside := &Project{Dir: t.TempDir()}, t.TempDir()
		main, temporary := filepath.Join(p.Dir, "main.ts"), filepath.Join(p.Dir, "main.ts~")
		p.inputs.Store(&[]string{filepath.Join(outside, "shared.ts")})
		write(t, p.Dir, "main.ts", "one")
		rounds := watch(t, p, func(context.Context) {})
		require.Equal(t, []string{"one"}, rounds())

		old, err := os.Stat(main)
		require.NoError(t, err)
		write(t, p.Dir, "main.ts~", "two")
		require.NoError(t, os.Chtimes(temporary, old.ModTime(), old.ModTime()))
		require.NoError(t, os.Rename(temporary, main))
		require.Equal(t, []string{"two"}, rounds(), "a rename, with the same size and time")

		require.NoError(t, os.Chtimes(main, time.Now(), time.Now()))
		require.Len(t, rounds(), 1, "a save without a change")
		write(t, p.Dir, "new/deep/lib.rs", "")
		require.Len(t, rounds(), 1)
		write(t, outside, "shared.ts", "")
		require.Len(t, rounds(), 1)
		require.NoError(t, os.Remove(main))
		require.Len(t, rounds(), 1)

		for _, name := range []string{"app.wasm", "dev.log", ".#main.ts", ".git/a.json", "node_modules/a/a.js", "locus-data/a.json"} {
			write(t, p.Dir, name, "")
			require.Empty(t, rounds(), name)
		}
	})
}

func TestSaveDuringARoundStartsAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, cleanedUp := &Project{Dir: t.TempDir()}, make(chan struct{})
		write(t, p.Dir, "main.ts", "1")
		rounds := watch(t, p, func(ctx context.Context) { <-ctx.Done(); <-cleanedUp })
		require.Equal(t, []string{"1"}, rounds())
		write(t, p.Dir, "main.ts", "22")
		require.Empty(t, rounds(), "rounds do not overlap")
		close(cleanedUp)
		require.Equal(t, []string{"22"}, rounds())
	})
}

func TestGeneratedFilesDoNotStartARound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &Project{Dir: t.TempDir()}
		write(t, p.Dir, "generated.h", "")
		rounds := watch(t, p, func(context.Context) { _ = os.Chtimes(filepath.Join(p.Dir, "generated.h"), time.Now(), time.Now()) })
		require.Len(t, rounds(), 1)
	})
}
