package operators

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
)

func TestWindowTimes(t *testing.T) {
	w, err := NewWindowing("", nil, nil, "at")
	require.NoError(t, err)
	const at = 1_767_366_245 // 2026-01-02T15:04:05Z
	for text, want := range map[string]int64{
		`"2026-01-02T15:04:05Z"`: at, `"2026-01-02T16:04:05.9+01:00"`: at, `"2026-01-02 15:04:05"`: at, `"2026-01-02T16:04:05+0100"`: at,
		`"2026-01-02 16:04:05+01"`: at, `"2026-01-02T15:04"`: at - 5, `"2026-01-02"`: at - 54_245,
		"1767366245": at, "1767366245.7": at, "1767366245999": at, "1767366245999999": at, "1767366245999999999": at, `"1767366245"`: at,
		`" 2026-01-02t15:04:05z"`: at, `"2026-01-02 15:04:05 UTC"`: at, `"2026-01-02 16:04:05 +0100"`: at, `"2026/01/02 15:04:05"`: at,
		`"2026-01-02 16:04:05.1 +0100 CET m=+0.1"`: at, `"Fri, 02 Jan 2026 15:04:05 GMT"`: at, `"02/Jan/2026:16:04:05 +0100"`: at,
		`"20260102T150405Z"`: at, `"1969-12-31"`: -86_400,
		`"[02/Jan/2026:08:04:05 -0700]"`: at, `"2026-01-02T16:04:05+01:00[Europe/Paris]"`: at, `"2026-01-02 03:04:05 PM"`: at,
		`"Friday, 02-Jan-26 15:04:05 GMT"`: at, `"Fri Jan  2 15:04:05 2026"`: at, `"2026/1/2 15:04"`: at - 5, `"2026.01.02"`: at - 54_245,
		// These were taken for seconds or milliseconds, and landed in the 1970s.
		"20260102": at - 54_245, "202601021504": at - 5, "20260102150405": at, "2026": -1, "46024.5": -1, "0": -1,
		`"2026-01-02 15:04:05 CET"`: -1, `"01/02/2026"`: -1, "-1": -1, "1e300": -1, `"5000-01-01"`: -1, `"yesterday"`: -1, "null": -1, "true": -1, "[1]": -1,
	} {
		var p Placed
		require.True(t, w.Place(nil, []byte(`{"at":`+text+`}`), &p))
		require.Equal(t, want != -1, p.NoTime == nil, text)
		if p.NoTime == nil {
			require.Equal(t, want, p.Time.Unix(), text)
		}
	}
}

func TestWindowGroups(t *testing.T) {
	w, err := NewWindowing("n > 0", []string{"a", "b"}, nil, "")
	require.NoError(t, err)
	var p Placed
	require.False(t, w.Place(nil, []byte(`{"n":0}`), &p))
	for _, c := range []struct{ members, path, group string }{
		{`"a":"x/y","b":"z"`, "x%2Fy/z/", `"a":"x/y","b":"z",`},
		{`"a":"x","b":"y/z"`, "x/y%2Fz/", `"a":"x","b":"y/z",`},
		{`"a":"x%2Fy","b":"\""`, `x%252Fy/"/`, `"a":"x%2Fy","b":"\"",`},
		{`"a":2.0,"b":true`, "2/true/", `"a":2,"b":true,`},
		{`"a":[1]`, "null/null/", `"a":null,"b":null,`},
	} {
		require.True(t, w.Place(nil, []byte(`{"n":1,`+c.members+`}`), &p))
		require.Equal(t, []string{c.path, c.group}, []string{string(p.Path), string(p.Group)})
	}
}

func TestInvalidWindowing(t *testing.T) {
	for _, c := range []struct {
		group, aggregate, time, want string
	}{
		{"window_end", "count()", "", "window_end"}, {"a", "sum(n) as error", "", `"error"`}, {"a", "sum(", "", "sum("},
		{"a", "count()", "1 +", "time: "},
	} {
		_, err := NewWindowing("", []string{c.group}, []string{c.aggregate}, c.time)
		require.ErrorAs(t, err, new(*api.InvalidArgumentError))
		require.ErrorContains(t, err, c.want)
	}
}

// However the records are divided into parts, their merge has the result of one pass.
func TestWindowPartsEqualOnePass(t *testing.T) {
	aggregates := []string{"count()", "sum(n)", "mean(n)", "min(text)", "max(n)", "distinct(text)", "p50(n)", "topk(text, 2)"}
	w, err := NewWindowing("", nil, aggregates, "")
	require.NoError(t, err)
	totals := NewWindowTotals()
	members := func(perPart int) string {
		var merged []byte
		for i := 0; i < 60; i += perPart {
			part := w.NewPart()
			for n := i; n < i+perPart; n++ {
				part.Add(nil, fmt.Appendf(nil, `{"n":%d,"text":"t%d"}`, n, n*n/900))
			}
			encoded, err := part.Encode()
			if err == nil && merged != nil {
				encoded, err = totals.Merge(aggregates, merged, encoded)
			}
			require.NoError(t, err)
			merged = encoded
		}
		out, err := totals.Members(aggregates, merged)
		require.NoError(t, err)
		return string(out)
	}
	whole := members(60)
	require.Contains(t, whole, `"count()":60,"sum(n)":1770,"mean(n)":29.5,"min(text)":"t0","max(n)":59,"distinct(text)":4,`)
	require.Equal(t, whole, members(1))
	require.Equal(t, whole, members(20))
	require.True(t, json.Valid(WindowResult(nil, time.Unix(0, 0), time.Unix(1, 0), []byte(whole), "")))
	_, err = totals.Merge(aggregates, []byte("damaged"), nil)
	require.Error(t, err)
}

func TestWindowResultWithAnError(t *testing.T) {
	require.Equal(t, `{"a":1,"window_start":"1970-01-01T00:00:00Z","window_end":"1970-01-01T00:01:00Z","error":"a \"b\""}`,
		string(WindowResult([]byte(`"a":1,`), time.Unix(0, 0), time.Unix(60, 0), []byte(`"n":1,`), `a "b"`)))
}
