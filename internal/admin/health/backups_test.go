package health

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestWarningsOfBackups(t *testing.T) {
	warn := func(b client.BackupStatus) []Warning {
		b.ID, b.Name = "hold-01", "a\nb"
		return Warnings(client.Status{Backups: []client.BackupStatus{b}}, nil, nil)
	}
	require.Empty(t, warn(client.BackupStatus{Age: time.Minute}))
	lines := warn(client.BackupStatus{Age: time.Hour})[0].Lines
	require.Contains(t, lines[0], `"a\nb" began 1h0m0s ago, and nothing is restorable yet; the nodes keep`)
	require.Contains(t, lines[1], "locus activity end hold-01")
	lines = warn(client.BackupStatus{BackupPosition: client.BackupPosition{Restorable: 1}, Age: time.Minute, Lapsed: true})[0].Lines
	require.Regexp(t, "is restorable up to 1m0s ago .*its hold has ended", lines[0])
}
