package docs

import (
	"fmt"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// rulesPage leads from each promise to its rules, which stand in the comments of the source.
const rulesPage = "internals/invariants.md"

const (
	// ruleID matches the ID of a rule. G is the only one without a number. P is the letter of the simulation's checks.
	ruleID = `\b(?:[A-OQ-Z]\d+|G)\b`
	// ruleList matches "T9", "T5, T6 and T8" and "T1 to T27".
	ruleList = ruleID + `(?:(?:,|,? and|,? or| to) ` + ruleID + `)*`
)

var (
	definition = regexp.MustCompile(`(?m)^Rule (` + ruleID + `): `)
	citation   = regexp.MustCompile(`\b(?:[Rr]ules?|[Ii]nvariants?:?) \[?(` + ruleList + `)|\((` + ruleList + `)\)`)
	idOrRange  = regexp.MustCompile(`(` + ruleID + `)(?: to (` + ruleID + `))?`)
	testFunc   = regexp.MustCompile(`(?m)^func (Test|Fuzz|Benchmark)\w+\(`)
	testName   = regexp.MustCompile(`\b((?:Test|Fuzz|Benchmark)[A-Z]\w*)(…)?`)
)

// comment is a block of comment lines in a Go file, without their slashes.
type comment struct {
	place, text string
	// inTest says that the file is a test. There, "Rule T1:" begins the description of a test of the rule.
	inTest bool
}

// rule is the statement of a rule. Its text runs to the next rule, or to the end of its comment.
type rule struct{ id, place, text string }

func TestRules(t *testing.T) {
	files, source := sources(t)
	all := comments(t, files)
	rules := rulesIn(all)
	require.NotEmpty(t, rules)
	defined := make(map[string]rule)
	for _, r := range rules {
		if first, ok := defined[r.id]; ok {
			t.Errorf("%s: rule %s is also stated at %s", r.place, r.id, first.place)
		}
		defined[r.id] = r
	}
	checkDefined := func(t *testing.T, place string, ids []string) {
		t.Helper()
		for _, id := range ids {
			if _, ok := defined[id]; !ok {
				t.Errorf("%s: there is no rule %s", place, id)
			}
		}
	}

	t.Run("form", func(t *testing.T) {
		for _, r := range rules {
			if !strings.Contains(r.text, "\n\nWithout it: ") {
				t.Errorf(`%s: rule %s has no paragraph "Without it:"`, r.place, r.id)
			}
		}
	})
	t.Run("tests", func(t *testing.T) {
		declared := strings.Join(testFunc.FindAllString(source, -1), "\n")
		for _, r := range rules {
			for _, m := range testName.FindAllStringSubmatch(r.text, -1) {
				end := `\(`
				if m[2] != "" {
					end = `[A-Z]` // "TestK1…" stands for TestK1Late, but not for TestK10Late
				}
				if !regexp.MustCompile("func " + m[1] + end).MatchString(declared) {
					t.Errorf("%s: rule %s names %s, which does not exist", r.place, r.id, m[0])
				}
			}
		}
	})
	t.Run("citations", func(t *testing.T) {
		for _, c := range all {
			checkDefined(t, c.place, cited(c.text))
		}
		for _, p := range pages(t) {
			checkDefined(t, p.name, cited(p.text))
		}
	})
	t.Run("page", func(t *testing.T) {
		text, err := os.ReadFile(rulesPage)
		require.NoError(t, err)
		// The example of a rule does not count as a mention.
		var written []string
		page{text: string(text)}.written(func(_ int, line string) { written = append(written, line) })
		listed := idsIn(strings.Join(written, " "))
		checkDefined(t, rulesPage, listed)
		for _, r := range rules {
			if !slices.Contains(listed, r.id) {
				t.Errorf("%s does not mention rule %s", rulesPage, r.id)
			}
		}
	})
}

func TestCited(t *testing.T) {
	for text, want := range map[string][]string{
		"as rule T9 says":               {"T9"},
		"(rules T5,\nT6 and T8)":        {"T5", "T6", "T8"},
		"Rules K1 to K3, or D7 apply":   {"K1", "K2", "K3", "D7"},
		"Invariant: I9.":                {"I9"},
		"equal state (I2, I3)":          {"I2", "I3"},
		"rule G":                        {"G"},
		"a rule Go has, for S3 buckets": nil,
	} {
		require.Equal(t, want, cited(text), text)
	}
}

// comments returns the comments of all Go files, in the order of the files' names.
func comments(t *testing.T, files map[string]string) (all []comment) {
	t.Helper()
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if strings.Contains(name, "testdata/") {
			continue
		}
		positions := token.NewFileSet()
		f, err := parser.ParseFile(positions, name, files[name], parser.ParseComments|parser.SkipObjectResolution)
		require.NoError(t, err)
		for _, c := range f.Comments {
			place := fmt.Sprintf("%s:%d", name, positions.Position(c.Pos()).Line)
			all = append(all, comment{place: place, text: c.Text(), inTest: strings.HasSuffix(name, "_test.go")})
		}
	}
	return all
}

// rulesIn returns the rules that the comments state.
func rulesIn(all []comment) (rules []rule) {
	for _, c := range all {
		if c.inTest {
			continue
		}
		text := c.text
		for _, m := range slices.Backward(definition.FindAllStringSubmatchIndex(text, -1)) {
			rules = append(rules, rule{id: text[m[2]:m[3]], place: c.place, text: text[m[0]:]})
			text = text[:m[0]]
		}
	}
	return rules
}

// cited returns the IDs of the rules that a text cites.
func cited(text string) (ids []string) {
	for _, m := range citation.FindAllStringSubmatch(strings.Join(strings.Fields(text), " "), -1) {
		ids = append(ids, idsIn(m[1]+m[2])...)
	}
	return ids
}

// idsIn returns all IDs in a text. "T1 to T3" stands for three of them.
func idsIn(text string) (ids []string) {
	for _, m := range idOrRange.FindAllStringSubmatch(text, -1) {
		first, last := m[1], m[2]
		ids = append(ids, first)
		if last == "" {
			continue
		}
		from, _ := strconv.Atoi(first[1:])
		to, _ := strconv.Atoi(last[1:])
		for n := from + 1; n < to && first[0] == last[0]; n++ {
			ids = append(ids, first[:1]+strconv.Itoa(n))
		}
		ids = append(ids, last)
	}
	return ids
}
