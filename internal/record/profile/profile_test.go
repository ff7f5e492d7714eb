package profile

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCompare(t *testing.T) {
	ordered := []struct {
		kind Kind
		text string
	}{
		{Bool, "false"}, {Bool, "true"}, {Number, "-1e300"}, {Integer, "-10"}, {Integer, "-9"}, {Number, "0.5"}, {Integer, "2"}, {Integer, "10"},
		{Number, "98765432109876543210"}, {Number, "98765432109876543211"}, {Text, ""}, {Text, "10"}, {Text, "9"}, {Binary, "\xff"},
	}
	for i, a := range ordered {
		for j, b := range ordered {
			got := compare(a.kind, []byte(a.text), b.kind, []byte(b.text))
			require.Equal(t, i < j, got < 0, "%v %v", a, b)
			require.Equal(t, i == j, got == 0, "%v %v", a, b)
		}
	}
}

// TestOrderOfFields checks that a field which appears only in later records is inserted where those have it, also after
// a merge.
func TestOrderOfFields(t *testing.T) {
	add := func(p *Profile, names string) {
		p.Record(1, 1)
		for _, name := range strings.Split(names, "") {
			p.Add(ValueField, name, Integer, []byte("1"))
		}
	}
	var a, b Profile
	add(&a, "ace")
	add(&a, "abce")
	add(&b, "cde")
	a.Merge(&b)
	names := ""
	for _, f := range a.Fields {
		names += f.Name
	}
	require.Equal(t, "abcde", names)
}

// TestLongTexts checks that long texts are cut between characters and marked as cut.
func TestLongTexts(t *testing.T) {
	v := keep(Text, []byte("x"+strings.Repeat("ä", maxText)))
	require.True(t, v.Cut)
	require.Equal(t, "x"+strings.Repeat("ä", 31), string(v.Text))
	require.Equal(t, Value{Kind: Text, Text: []byte("short")}, keep(Text, []byte("short")))
}

func TestFieldNames(t *testing.T) {
	var p Profile
	for i := range 20_000 {
		p.Record(1, 1)
		p.Add(ValueField, strconv.Itoa(i), Null, nil)
		if i == 200 {
			require.EqualValues(t, 201, p.FieldNames())
		}
	}
	require.InEpsilon(t, 20_000, p.FieldNames(), 0.25)
	p.Truncate()
	require.Len(t, p.Fields, MaxFields)
}
