package operators

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// TestDecimalConstants also checks that the text for nodes that compute with floats has the same value.
func TestDecimalConstants(t *testing.T) {
	for source, want := range map[string]string{
		"d <= 0.06+0.01": "true", "0.06 - 0.01": "0.05", "0.1 * 3": "0.3", "0.3 % 0.1": "0.0", "-0.1 - 0.2": "-0.3", "1 -(0.3 - 0.4)": "1.1",
		"(1 + 0.1) * (2 + 0.1)": "2.31", "(0.1 + 0.2) * 3": "0.9", "3 * (0.1 + 0.2)": "0.9", "d-(0.01-0.08)": "0.14", "0.5 + 0.5": "1.0",
		"d IN (0.06 + 0.01, 0.1 + 0.2)": "true", "0 < 0.1 + 0.2 <= 0.3": "true", "'é' <> 'ü' AND NOT d > .06 + 0.0_1": "true",
		"0.3 / 0.1": "2.9999999999999996", "1e-1 + 0.2": "0.30000000000000004", "0.1 % 0": "null", "1 + 2": "3",
	} {
		got, _ := evaluate(t, source, Query{ExactDecimals: true}, "k", `{"d":0.07}`)
		require.Equal(t, want, got, source)
		got, _ = evaluate(t, withFoldedDecimals(source), Query{}, "k", `{"d":0.07}`)
		require.Equal(t, want, got, withFoldedDecimals(source))
	}
	got, _ := evaluate(t, "0.06 + 0.01", Query{}, "k", "{}")
	require.Equal(t, "0.06999999999999999", got, "the coordinator of an earlier release expects floats from all nodes")

	f, err := NewFilter("d <= 0.06 + 0.01")
	require.NoError(t, err)
	fits, err := f.Match([]byte("k"), []byte(`{"d":0.07}`))
	require.NoError(t, err)
	require.True(t, fits)
}

func TestAdmission(t *testing.T) {
	closed := errors.New("closed")
	admit := func(q Query, gate error) (out Query, err error) {
		argument, err := json.Marshal(q)
		require.NoError(t, err)
		if argument, err = AdmitRun(api.FunctionQuery, argument, gate); err == nil {
			err = json.Unmarshal(argument, &out)
		}
		return out, err
	}
	for _, q := range []Query{
		byGroup("count() + 1", "", ""), byGroup("count()", "g > 'a'", ""), byGroup("count()", "", "max(v)"), byGroup("corr(a, b)", "", ""),
		byGroup("exact_median(a)", "", ""), byGroup("max(string(a))", "", ""), byGroup("sum(round(a, 1))", "", ""), {Offset: 1},
	} {
		_, err := admit(q, closed)
		require.ErrorIs(t, err, closed, q)
		m := pipelineOf(q)
		m.Offset = uint64(q.Offset)
		require.ErrorIs(t, AdmitPipeline(m, closed), closed, q)
		got, err := admit(q, nil)
		require.NoError(t, err)
		require.Equal(t, q, got)
	}
	old := byGroup("sum(round(a * 0.5)), median(a)", "", "median(a) asc")
	got, err := admit(old, closed)
	require.NoError(t, err)
	require.Equal(t, old, got)

	decimals := Query{Where: "d <= 0.06+0.01"}
	got, _ = admit(decimals, closed)
	require.Equal(t, Query{Where: "d <= 0.07"}, got)
	got, _ = admit(decimals, nil)
	require.Equal(t, Query{Where: decimals.Where, ExactDecimals: true}, got)
	require.Contains(t, answer(t, Query{Aggregates: []string{"max(v * (0.1 + 0.2))"}, Notes: true}, someReadings).Notes[0], "need cluster version 11")

	m := selecting("key", &locuspb.Join{As: "s", On: "a == s.a", Source: &locuspb.Source{Where: decimals.Where}})
	m.Source = &locuspb.Source{}
	require.NoError(t, AdmitPipeline(m, nil))
	require.True(t, m.ExactDecimals)
	require.NoError(t, AdmitPipeline(m, closed))
	require.Equal(t, []any{false, "d <= 0.07"}, []any{m.ExactDecimals, m.Joins[0].Source.Where})

	require.ErrorIs(t, AdmitJob(&locuspb.JobOptions{Where: decimals.Where}, closed), closed)
	require.ErrorIs(t, AdmitJob(&locuspb.JobOptions{Window: &locuspb.Window{Aggregates: []string{"max(a) - 1"}}}, closed), closed)
	require.NoError(t, AdmitJob(&locuspb.JobOptions{Where: "d < 0.5 + 0.25"}, closed))
	require.ErrorIs(t, Gate{Tables: closed}.AdmitJob(&locuspb.JobOptions{Where: "in_table('a')"}), closed)
	require.NoError(t, AdmitJob(nil, closed))
}
