package checker

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

func testFiles(t *testing.T) Files {
	return Files{Dir: filepath.Join(t.TempDir(), "damage"), UserKey: func(global []byte) (string, []byte, bool) { return "users", global, len(global) > 0 }}
}

func TestTheFileOfAReport(t *testing.T) {
	ts := hlc.Make(1_700_000_000_000, 1)
	path, err := testFiles(t).Save(&Report{
		Range: 7, Timestamp: ts, Result: locuspb.CheckResult_CHECK_RESULT_DAMAGED,
		Versions: []Version{{Stores: []ids.StoreID{1, 2}, Sum: 255, Entries: 9, Records: 2}, {Stores: []ids.StoreID{3}, Sum: 1, Entries: 9, Records: 1}},
		Differences: []Difference{
			{{Position: []byte("dann"), Key: []byte("ann"), Value: []byte("1"), Size: 1, Timestamp: uint64(ts)}, nil},
			{nil, {Position: []byte("r"), Kind: locuspb.DigestRecord_SESSION, Value: []byte{0xff}, Size: 5000}},
		},
	})
	require.NoError(t, err)
	require.Equal(t, "1700000000000.00001-r7.json", filepath.Base(path))
	info, err := os.Stat(path)
	require.NoError(t, err)
	require.EqualValues(t, 0o600, info.Mode())
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	require.JSONEq(t, `{"format": 1, "range": 7, "timestamp": "1700000000000.00001", "time": "2023-11-14T22:13:20Z", "result": "damaged",
		"versions": [{"stores": ["s1", "s2"], "digest": "00000000000000ff", "entries": 9, "records": 2},
			{"stores": ["s3"], "digest": "0000000000000001", "entries": 9, "records": 1}],
		"differences": [
			{"kind": "data", "keyspace": "users", "key": "ann", "position": "ZGFubg==",
				"versions": [{"value": "1", "size": 1, "timestamp": "1700000000000.00001"}, null]},
			{"kind": "session", "position": "cg==", "versions": [null, {"value_base64": "/w==", "size": 5000}]}]}`, string(content))
}

func TestTheOldestReportsMakeRoom(t *testing.T) {
	f := testFiles(t)
	save := func(ms int64) string {
		path, err := f.Save(&Report{Range: 1, Timestamp: hlc.Make(1_700_000_000_000+ms, 0)})
		require.NoError(t, err)
		return path
	}
	oldest, large := save(1), save(2)
	notes := filepath.Join(f.Dir, "0-notes.txt")
	require.NoError(t, os.WriteFile(notes, nil, 0o600))
	require.NoError(t, os.Truncate(oldest, maxFileBytes/2))
	require.NoError(t, os.Truncate(large, maxFileBytes/2))
	require.FileExists(t, save(3))
	require.NoFileExists(t, oldest)
	require.FileExists(t, large)
	require.FileExists(t, notes)
}
