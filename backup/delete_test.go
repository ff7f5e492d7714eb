package backup

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const thisCluster, otherCluster = "259667c2-cedf-4077-a76f-f0d9af293c36", "00000000-cedf-4077-a76f-f0d9af293c36"

// put writes a backup of no records, as if it had been made some hours ago. An incomplete one has no manifest.
func put(t *testing.T, r *Repository, cluster string, hours int, complete bool, selected ...string) string {
	t.Helper()
	at := time.Date(2026, 12, 24, 0, 0, 0, 0, time.UTC).Add(-time.Duration(hours) * time.Hour)
	l := plan{
		Cluster: cluster, Backup: newID(at), Timestamp: uint64(at.UnixMilli()) << 16, selection: selection{Selected: selected},
		Keyspaces: []keyspace{{Name: "default", ID: 1, Replicas: 3}}, Parts: []part{{Keyspace: 1}},
	}
	p := place{cluster, l.Backup}
	require.NoError(t, r.write(t.Context(), planFile, p.file(planName), l))
	if complete {
		require.NoError(t, r.write(t.Context(), manifestFile, p.file(manifestName), manifest{plan: l}))
	}
	return l.Backup
}

// TestKeep: of a cluster's complete backups of the same keyspaces the newest stay (rule O4). Otherwise a backup of one
// keyspace would delete the last one of all others, and a clean-up one that is being made.
func TestKeep(t *testing.T) {
	r := openDir(t)
	stay := []string{
		put(t, r, otherCluster, 100, true), put(t, r, otherCluster, 100, false),
		put(t, r, thisCluster, 90, true, "orders"), put(t, r, thisCluster, 47, false), put(t, r, thisCluster, 30, true),
	}
	old := []string{put(t, r, thisCluster, 31, true), put(t, r, thisCluster, 48, false), put(t, r, thisCluster, 60, true)}
	newest := put(t, r, thisCluster, 0, true)
	stay = append(stay, newest)
	sealed := &Repository{name: r.name, files: r.files, codec: newCodec(secret)}
	unreadable := put(t, sealed, thisCluster, 80, true)
	stay = append(stay, unreadable)

	all, err := r.List(t.Context())
	require.NoError(t, err)
	require.Equal(t, newest, all[0].ID)
	deleted, err := r.Keep(t.Context(), all[0], 2)
	require.Equal(t, &UnreadableError{[]string{unreadable}}, err)
	require.Equal(t, old, deleted)
	all, err = r.List(t.Context())
	require.NoError(t, err)
	var left []string
	for _, i := range all {
		left = append(left, i.ID)
	}
	slices.Sort(left)
	slices.Sort(stay)
	require.Equal(t, stay, left)
}

// TestKeepOfTwoProcesses: two backups that end at the same time, each with --keep 1, don't delete each other, and neither does
// an old one that was resumed delete a newer one.
func TestKeepOfTwoProcesses(t *testing.T) {
	for _, olderFirst := range []bool{true, false} {
		r := openDir(t)
		before := put(t, r, thisCluster, 2, true)
		older, newer := put(t, r, thisCluster, 1, true), put(t, r, thisCluster, 0, true)
		all, err := r.List(t.Context())
		require.NoError(t, err)
		require.Equal(t, newer, all[0].ID)
		if olderFirst {
			deleted, err := r.Keep(t.Context(), all[1], 1)
			require.NoError(t, err)
			require.Equal(t, []string{before}, deleted)
		}
		deleted, err := r.Keep(t.Context(), all[0], 1)
		require.NoError(t, err)
		require.Contains(t, deleted, older)
		if !olderFirst {
			missing := (*NotFoundError)(nil)
			_, err = r.Keep(t.Context(), all[1], 1)
			require.ErrorAs(t, err, &missing, "its own backup is gone")
		}
		all, err = r.List(t.Context())
		require.NoError(t, err)
		require.Len(t, all, 1)
		require.Equal(t, newer, all[0].ID)
	}
}

// TestRemains: what a crash leaves of an incomplete backup that was being deleted is listed, and can be deleted.
func TestRemains(t *testing.T) {
	r := openDir(t)
	newest := put(t, r, thisCluster, 0, true)
	for _, by := range []func(id string) error{
		func(id string) error { return r.Delete(t.Context(), id) },
		func(string) error {
			_, err := r.Keep(t.Context(), Info{ID: newest, Cluster: thisCluster, Time: place{id: newest}.time()}, 1)
			return err
		},
	} {
		id := put(t, r, thisCluster, 50, false)
		p := place{thisCluster, id}
		require.NoError(t, r.files.Put(t.Context(), p.file("data/0-1-0"), []byte("x")))
		require.NoError(t, r.files.Remove(t.Context(), []string{p.file(planName)})) // the first step of delete
		all, err := r.List(t.Context())
		require.NoError(t, err)
		require.Len(t, all, 2)
		require.Equal(t, Info{ID: id, Cluster: thisCluster, Time: p.time()}, all[1])
		require.NoError(t, by(id))
		all, err = r.List(t.Context())
		require.NoError(t, err)
		require.Len(t, all, 1)
		require.NoDirExists(t, filepath.Join(r.name, thisCluster, id))
	}
}

// TestDeleteFollowsNoLinks: otherwise a repository from elsewhere could have files of others deleted.
func TestDeleteFollowsNoLinks(t *testing.T) {
	r := openDir(t)
	id := put(t, r, thisCluster, 1, true)
	outside := t.TempDir()
	precious := filepath.Join(outside, "precious")
	require.NoError(t, os.WriteFile(precious, []byte("x"), 0o600))
	link := filepath.Join(r.name, thisCluster, id, dataFolder)
	require.NoError(t, os.Symlink(outside, link))
	require.ErrorContains(t, r.Delete(t.Context(), id), link+" is a link")
	require.FileExists(t, precious)
	require.NoError(t, os.Remove(link))
	require.NoError(t, r.Delete(t.Context(), id))
}

// TestOrderOfBackups: backups of the same second are in their order too.
func TestOrderOfBackups(t *testing.T) {
	at := time.Date(2026, 12, 24, 0, 0, 0, 0, time.UTC)
	last := ""
	for i := range 1000 {
		id := newID(at.Add(time.Duration(i) * time.Millisecond))
		require.Regexp(t, idForm, id)
		require.Greater(t, id, last)
		last = id
	}
}
