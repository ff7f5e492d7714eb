package callctx

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func withSecret(secret string) *Call {
	return &Call{Secret: func() ([]byte, error) { return []byte(secret), nil }}
}

func TestOnlyARetryDrawsTheSame(t *testing.T) {
	draw := func(c *Call, function, key, id string) uint64 {
		source, err := c.Random(function, []byte(key), []byte(id))
		require.NoError(t, err)
		return source.Uint64()
	}
	c := withSecret("one")
	first := draw(c, "f", "k", "id")
	assert.Equal(t, first, draw(withSecret("one"), "f", "k", "id"))
	assert.NotContains(t, []uint64{
		draw(withSecret("two"), "f", "k", "id"),
		draw(&Call{Secret: c.Secret, User: "bob"}, "f", "k", "id"),
		draw(&Call{Secret: c.Secret, DryRun: true}, "f", "k", "id"),
		draw(c, "g", "k", "id"),
		draw(c, "f", "l", "id"),
		draw(c, "f", "k", "id2"),
	}, first)
}

func TestCursors(t *testing.T) {
	must := func(text string, err error) string {
		require.NoError(t, err)
		return text
	}
	c := Cursors{Call: withSecret("one"), App: "shop"}
	for _, plain := range []string{"a", "abc.3", strings.Repeat("x", padTo), strings.Repeat("x", 1000)} {
		assert.Equal(t, plain, must(c.OpenCursor(must(c.SealCursor(plain)))))
	}

	const plain = "t-erEY-mME8ZAkFwZW9wbGUAAQ"
	sealed := must(c.SealCursor(plain))
	assert.Equal(t, sealed, must(c.SealCursor(plain)), "a subscription must see no change")
	assert.Len(t, must(c.SealCursor("a")), len(sealed))
	for _, other := range []string{plain, "*", sealed[:40], sealed[1:], sealed + "AAAA"} {
		assert.Empty(t, must(c.OpenCursor(other)), other)
	}
	assert.Empty(t, must(Cursors{Call: c.Call, App: "other"}.OpenCursor(sealed)))
	assert.Empty(t, must(Cursors{Call: withSecret("two"), App: "shop"}.OpenCursor(sealed)))

	// A node that has not heard of the new cluster version still opens the cursors of those that have (rule R1).
	before := Cursors{Call: &Call{Secret: c.Call.Secret, PlainCursors: true}, App: "shop"}
	assert.Equal(t, plain, must(before.SealCursor(plain)))
	assert.Equal(t, plain, must(before.OpenCursor(plain)))
	assert.Equal(t, plain, must(before.OpenCursor(sealed)))
}

func TestNothingWorksWithoutTheSecret(t *testing.T) {
	missing := errors.New("missing")
	c := &Call{Secret: func() ([]byte, error) { return nil, missing }}
	_, err := c.Random("f", nil, nil)
	assert.ErrorIs(t, err, missing)
	_, err = Cursors{Call: c}.SealCursor("a")
	assert.ErrorIs(t, err, missing)
	_, err = Cursors{Call: c}.OpenCursor(strings.Repeat("A", 108))
	assert.ErrorIs(t, err, missing)
}
