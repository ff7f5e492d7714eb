package namepattern

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMatching(t *testing.T) {
	var index Index[string]
	for _, p := range []string{"*", "shop", "shop*", "shop-*", "shop-eu", "shop-eu-*", "blog-*", "re*", "restored-*"} {
		*index.At(p) = p
	}
	for name, want := range map[string][]string{
		"sho":             {"*"},
		"shop":            {"*", "shop", "shop*"},
		"shop-":           {"*", "shop*", "shop-*"},
		"shop-eu":         {"*", "shop*", "shop-*", "shop-eu"},
		"shop-e*":         {"*", "shop*", "shop-*"},
		"shop-indexes":    {"*", "shop*"},
		"shop-eu-indexes": {"*", "shop*", "shop-*"},
		"my-shop-eu":      {"*"},
		"reports":         {"*", "re*"},
		"restoring-1-a":   {"*"},
		"restored-1-a":    {"*", "restored-*"},
	} {
		var got []string
		index.Each(name, func(p *string) { got = append(got, *p) })
		require.ElementsMatch(t, want, got, name)
	}
	var functions []string
	index.EachFunction("shop-indexes", func(p *string) { functions = append(functions, *p) })
	require.ElementsMatch(t, []string{"*", "shop*", "shop-*"}, functions, "a function has no indexes")
	require.True(t, Match("shop-indexes", "shop-indexes"))
	require.True(t, Overlap("shop-*", "shop-eu-*") && Overlap("shop-eu", "s*"))
	require.False(t, Overlap("shop-*", "shop") || Overlap("a*", "b*"))
}

func TestApps(t *testing.T) {
	patterns := []string{"@shop", "@shop-*", "@re*"}
	var index Index[string]
	for _, p := range patterns {
		*index.At(p) = p
	}
	for name, want := range map[string]string{
		"shop": "@shop", "shop-indexes": "@shop", "shop-eu": "@shop-*", "shop-eu-indexes": "@shop-*", "@shop-e*": "@shop-*",
		"shop-*": "", "shops": "", "restoring-1-a": "",
	} {
		got := ""
		index.Each(name, func(p *string) { got += *p })
		require.Equal(t, want, got, name)
		for _, p := range patterns {
			require.Equal(t, p == want, Match(p, name), "%s and %s", p, name)
		}
	}
}
