package coder

import (
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

type positive struct{ N int }

func (p positive) Validate() error {
	if p.N <= 0 {
		return errors.New("not positive")
	}
	return nil
}

func TestValidate(t *testing.T) {
	assert.NoError(t, Validate(&positive{1}))
	assert.NoError(t, Validate(new(*int)))
	assert.EqualError(t, Validate(&positive{}), "not positive")
	assert.EqualError(t, Validate(new(&positive{})), "not positive")
	assert.EqualError(t, Validate(new(*positive)), "it is null")
}

func TestHasField(t *testing.T) {
	type record struct {
		positive
		Inner  *positive `json:"inner"`
		Hidden int       `json:"-"`
		Any    map[string]int
	}
	for path, want := range map[string]bool{
		"N": true, "inner.N": true, "Any.x": true, "n": false, "Inner": false, "inner.x": false, "Hidden": false, "N.x": false,
	} {
		assert.Equal(t, want, HasField(reflect.TypeFor[record](), path), path)
	}
}

func TestDataOfErrors(t *testing.T) {
	assert.Equal(t, `{"N":1}`, Error(1, "no", positive{1}).Data)
	for _, bad := range []any{math.NaN(), strings.Repeat("x", 16<<10), json.RawMessage("{"), json.RawMessage("\"\xff\"")} {
		e := Error(1, "no", bad)
		assert.Empty(t, e.Data)
		assert.Contains(t, e.Message, "its data is left out")
	}
}
