package nullparam_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/nullparam"
)

func check(t *testing.T, where string, value any) error {
	bound, err := client.Params{"p": value}.Bind(where)
	require.NoError(t, err)
	return nullparam.Check(bound)
}

func TestAccidentalNullIsRefused(t *testing.T) {
	for _, where := range []string{
		"id != $p", "$p != id", "id<>$p", "id IS NOT $p", "id not in [1, $p]", "at < $p", "at >= $p",
		"not (id == $p)", "!(id==$p)", "NOT id = $p", "not (a == 1 or id == $p)", "a == $p or b != $p",
		"not (not a and b or id == $p)", "key startsWith concat('tmp/', $p)", "id != $p // $p == null",
	} {
		assert.ErrorContains(t, check(t, where, nil), "$p is null", where)
		assert.ErrorContains(t, check(t, where, (*int)(nil)), "$p is null", where)
		assert.NoError(t, check(t, where, "/*\t$p is null */"), where)
	}
}

func TestIntendedNullIsAccepted(t *testing.T) {
	for _, where := range []string{
		"id == $p", "$p == id", "id=$p", "id IS $p", "(id == $p) and b != null", "not (a ?? false) and id == $p",
		"a not in [1] && id == $p", "a IS NOT NULL OR id = $p", "a == 'not (' and id == $p",
		"$p == null or at < $p", "at < $p and $p IS NOT NULL", "id != ($p ?? 0)",
	} {
		assert.NoError(t, check(t, where, nil), where)
	}
}
