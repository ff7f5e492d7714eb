package importer

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestLogsWithoutTimeInFront: the first line of a log is a record. As a table the log would lose it to the name of a
// column.
func TestLogsWithoutTimeInFront(t *testing.T) {
	for name, c := range map[string]struct {
		text string
		want Format
	}{
		"Python":            {"INFO:root:boom\nWARNING:root:bang, again\nTraceback (most recent call last):\nERROR:db:x\n", Lines},
		"commas":            {"INFO:root:a, b\nINFO:root:b\nWARNING:root:b, c, d\nINFO:root:x, y\n", Lines},
		"one line":          {"INFO:root:boom\n", Lines},
		"levels":            {"ERROR no disk\nINFO disk found\n", Lines},
		"time after a name": {"update-alternatives 2025-06-24 14:36:53: run with --quiet\nupdate-alternatives 2025-06-24 14:36:55: link group\n", Lines},
		"accounts":          {"root:x:0:0:root:/root:/bin/bash\ndaemon:x:1:1:daemon:/usr/sbin:/usr/sbin/nologin\n", Lines},
		"paths":             {"/usr/bin/less\n/usr/bin/awk\n/etc/fstab\n", Lines},

		"a list":                {"name\nanna\nbob\n", CSV},
		"names with hyphens":    {"first-name\nanna-lena\n", CSV},
		"a list of paths":       {"path\n/usr/bin/less\n/usr/bin/awk\n", CSV},
		"a list of times":       {"time\n2026-01-01 10:00:00\n2026-01-01 10:00:01\n", CSV},
		"a level as a name":     {"INFO\nx\ny\n", CSV},
		"a table with a time":   {"anna,2026-01-01 10:00:00\nbob,2026-01-01 10:00:00\n", CSV},
		"an odd row":            {"anna,2026-01-01 10:00:00\nbob,2026-01-01 10:00:00\nbob,2026-01-01 10:00:00,x\n", CSV},
		"a title with a time":   {"Report of 2026-01-01 10:00:00\n\nid,n\n1,2\n3,4\n", CSV},
		"a table of levels":     {"INFO,WARN\n1,2\n", CSV},
		"values with colons":    {"a:b:c,d\na:b:d,e\n", CSV},
		"quotes around a field": {"\"a:b:c\"\n\"d:e:f\"\n", CSV},
	} {
		t.Run(name, func(t *testing.T) {
			f, err := formatOf([]byte(c.text))
			require.NoError(t, err)
			require.Equal(t, c.want, f)
		})
	}
}
