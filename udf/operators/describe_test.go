package operators

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/internal/record/profile"
)

// described returns the profile of records that are split into parts. The parts are merged as a gateway does, and the
// results of that as a client does.
func described(t *testing.T, parts int, keys, values []string) *profile.Profile {
	t.Helper()
	whole := new(profile.Profile)
	for part := range parts {
		acc, err := newDescriber([]byte(`{"delimiter":"/"}`))
		require.NoError(t, err)
		merged, err := newDescriber([]byte(`{"delimiter":"/"}`))
		require.NoError(t, err)
		var batch []byte
		for i := part * len(keys) / parts; i < (part+1)*len(keys)/parts; i++ {
			batch = packed.Append(batch, []byte(keys[i]), []byte(values[i]), 1<<40, 0)
		}
		require.NoError(t, acc.Add(t.Context(), batch))
		encoded, err := acc.Encode()
		require.NoError(t, err)
		require.NoError(t, merged.Merge(encoded))
		result, err := merged.Result()
		require.NoError(t, err)
		var p profile.Profile
		require.NoError(t, json.Unmarshal(result, &p))
		whole.Merge(&p)
	}
	return whole
}

func line(f *profile.Field) string {
	text := fmt.Sprintf("%s %d %v", f.Name, f.Records, f.Kinds)
	if f.Least != nil {
		text += fmt.Sprintf(" %s..%s", f.Least.Text, f.Greatest.Text)
	}
	return text
}

func TestDescribe(t *testing.T) {
	keys := []string{"a/1", "a/2", "b/3/x", "c", "d", "e", "f"}
	values := []string{
		`{"n":1,"address":{"city":"Ulm","unit price":2.5},"tags":["x","y"],"empty":null}`,
		`{"n":98765432109876543211,"tags":[],"ok":true}`,
		`{"n":98765432109876543210,"new":"ä"}`,
		"hello", "17", "\xff\x00", "[1]",
	}
	for parts := range 7 {
		p := described(t, parts+1, keys, values)
		require.EqualValues(t, 7, p.Records)
		var got []string
		for _, f := range p.Fields {
			got = append(got, line(f))
		}
		want := []string{
			"key[0] 7 map[text:7] a..f",
			"key[1] 3 map[text:3] 1..3",
			"key[2] 1 map[text:1] x..x",
			"value 4 map[binary:1 integer:1 list:1 text:1] 17..\xff\x00",
			"n 3 map[integer:1 number:2] 1..98765432109876543211",
			"address 1 map[object:1]",
			"address.city 1 map[text:1] Ulm..Ulm",
			`address["unit price"] 1 map[number:1] 2.5..2.5`,
			"tags 2 map[list:2]",
			"tags[0] 1 map[text:1] x..x",
			"empty 1 map[null:1]",
			"ok 1 map[true/false:1] true..true",
			"new 1 map[text:1] ä..ä",
		}
		require.ElementsMatch(t, want, got)
	}
	for _, arg := range []string{"", "{}", `{"delimiter":"ab"}`} {
		_, err := newDescriber([]byte(arg))
		require.ErrorContains(t, err, "the byte between the parts of keys")
	}
}

// TestDescribeAgainstLoop compares the profile of random records with counts and bounds that a simple loop computes.
func TestDescribeAgainstLoop(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	for range 100 {
		n := 1 + random.IntN(60)
		keys, values := make([]string, n), make([]string, n)
		count := map[string]uint64{}
		least := map[string]int{}
		greatest := map[string]int{}
		for i := range n {
			record := map[string]int{}
			for range random.IntN(6) {
				name, x := string(rune('a'+random.IntN(10))), random.IntN(2000)-1000
				record[name] = x
			}
			for name, x := range record {
				if count[name] == 0 {
					least[name], greatest[name] = x, x
				}
				count[name] = count[name] + 1
				least[name] = min(least[name], x)
				greatest[name] = max(greatest[name], x)
			}
			b, err := json.Marshal(record)
			require.NoError(t, err)
			keys[i], values[i] = fmt.Sprint(i), string(b)
		}
		p := described(t, 1+random.IntN(5), keys, values)
		require.EqualValues(t, len(count), p.FieldNames())
		for _, f := range p.Fields {
			if f.Role == profile.ValueField {
				require.Equal(t, count[f.Name], f.Records)
				require.Equal(t, fmt.Sprint(least[f.Name], greatest[f.Name]), fmt.Sprintf("%s %s", f.Least.Text, f.Greatest.Text))
				delete(count, f.Name)
			}
		}
		require.Empty(t, count)
	}
}

// TestDescribeIsBounded: neither data in the place of field names, nor long texts, nor deep nesting make the profile
// large. It keeps the fields that all records have.
func TestDescribeIsBounded(t *testing.T) {
	var keys, values []string
	for i := range 5_000 {
		keys = append(keys, fmt.Sprint(i))
		values = append(values, fmt.Sprintf(`{"id":%d,"%d":"%s","other %d":1,"deep":%s1%s}`, i, i, strings.Repeat("ü", 500), i, strings.Repeat(`{"x":`, 50), strings.Repeat("}", 50)))
	}
	p := described(t, 7, keys, values)
	require.LessOrEqual(t, len(p.Fields), profile.MaxFields)
	require.InEpsilon(t, 10_005, p.FieldNames(), 0.25)
	b, err := json.Marshal(p)
	require.NoError(t, err)
	require.Less(t, len(b), 200<<10)
	records := map[string]uint64{}
	for _, f := range p.Fields {
		records[f.Name] = f.Records
	}
	require.EqualValues(t, 5_000, records["id"])
	require.EqualValues(t, 5_000, records["deep.x"])
	require.EqualValues(t, 5_000, records["key[0]"])
}
