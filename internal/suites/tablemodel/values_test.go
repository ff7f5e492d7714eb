//go:build integration

package tablemodel

import (
	"bytes"
	"encoding/json"
	"math/big"
	"slices"
	"strings"
)

type raw = json.RawMessage

// fieldType has the values of a type in ascending order. Spaces separate the spellings of one value.
type fieldType struct {
	name   string
	zero   int // the rank of the zero value
	wrong  string
	values []string
}

var fieldTypes = []*fieldType{
	{"string", 0, `7`, []string{`""`, `"10"`, `"7"`, `"A"`, `"a" "\u0061"`, `"a&b=<c>+%"`, `"null"`, `"é" "\u00e9"`}},
	{"integer", 2, `"7"`, []string{`-9007199254740993`, `-1`, `0 0.0`, `7 7.0`, `10`, `9007199254740992`, `9007199254740993`}},
	{"float64", 1, `"1.5"`, []string{
		`-1.5`, `0 0.0 -0.0`, `1e-7 0.0000001`, `0.1 0.10`, `1.1234567890123457 1.123456789012345678`, `2 2.0 2e0`, `10`, `1e+21 1E21`,
	}},
	{"float32", 1, `true`, []string{`-1.5`, `0 0.0`, `0.1 0.10000000149011612`, `2 2.0`, `19.9 19.90 19.899999618530273`}},
	{"bool", 0, `0`, []string{`false`, `true`}},
	{"time", 0, `"tomorrow"`, []string{
		`"0001-01-01T00:00:00Z"`,
		`"1969-12-31T23:59:59Z"`,
		`"2026-03-10T11:30:00Z" "2026-03-10T13:30:00+02:00"`,
		`"2026-03-10T12:00:00Z" "2026-03-10T12:00:00.000Z" "2026-03-10T12:00:00+00:00" "2026-03-10T07:00:00-05:00"`,
		`"2026-03-10T12:00:00.5Z" "2026-03-10T12:00:00.500000+00:00"`,
		`"9999-12-31T23:59:59Z"`,
	}},
	{"uuid", 0, `"6ba7"`, []string{
		`"00000000-0000-0000-0000-000000000000"`,
		`"aba7b810-9dad-11d1-80b4-00c04fd430c8" "ABA7B810-9DAD-11D1-80B4-00C04FD430C8"`,
		`"bba7b810-9dad-11d1-80b4-00c04fd430c8" "BBA7B810-9DAD-11D1-80B4-00C04FD430C8"`,
	}},
	{"bytes", 0, `"*"`, []string{`""`, `"AA=="`, `"YQ=="`, `"0A=="`, `"+w=="`, `"/w=="`}},
}

// cargo has the values of a field that no index reads. They must come back unchanged.
var cargo = strings.Fields(`1.123456789012345678 19.90 12345678901234567890123 0.30000000000000004 1e-7 -9007199254740993 "" "NaT"
	"\ud83d\ude00<\u2028>" [] [7,null,{"price":0.1000000000000000055}] false 0`)

// The ranks of what is not a value of a type.
const (
	null    = -1
	invalid = -2
)

// ranks has the rank of each spelling, by type and canonical text.
var ranks = func() map[*fieldType]map[string]int {
	all := make(map[*fieldType]map[string]int)
	for _, t := range fieldTypes {
		all[t] = make(map[string]int)
		for rank, spellings := range t.values {
			for s := range strings.FieldsSeq(spellings) {
				all[t][s], all[t][canonical(raw(s))] = rank, rank
			}
		}
	}
	return all
}()

func (t *fieldType) rank(value raw) int {
	if value == nil || string(value) == "null" {
		return null
	}
	if rank, ok := ranks[t][string(value)]; ok {
		return rank
	}
	if rank, ok := ranks[t][canonical(value)]; ok {
		return rank
	}
	return invalid
}

// canonical returns a text that two values share if they differ only in the order of members and in the spelling of
// strings and of exactly equal numbers.
func canonical(value any) string {
	var decoded any
	decoder := json.NewDecoder(bytes.NewReader(encode(value)))
	decoder.UseNumber()
	check(decoder.Decode(&decoded))
	return string(encode(exact(decoded)))
}

func exact(value any) any {
	switch v := value.(type) {
	case json.Number:
		r, _ := new(big.Rat).SetString(string(v))
		digits, _ := r.FloatPrec()
		return json.Number(r.FloatString(digits))
	case []any:
		return convert(v, exact)
	case map[string]any:
		for name := range v {
			v[name] = exact(v[name])
		}
	}
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func encode(value any) raw {
	text, err := json.Marshal(value)
	check(err)
	return text
}

func decode[T any](text []byte) (value T) {
	check(json.Unmarshal(text, &value))
	return value
}

// convert returns a list that is never nil.
func convert[From, To any](list []From, f func(From) To) []To {
	out := slices.Grow([]To{}, len(list))
	for _, x := range list {
		out = append(out, f(x))
	}
	return out
}
