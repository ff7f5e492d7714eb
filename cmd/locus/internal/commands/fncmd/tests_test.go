package fncmd

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestObjectsMatchInAnyOrder(t *testing.T) {
	assert.True(t, matches(`result [{"a":1,"b":2}]`, `result [{"b": 2, "a": 1}]`))
	assert.False(t, matches(`result [{},1]`, `result [1,{}]`))
	assert.False(t, matches(`result {"a":9007199254740993}`, `result {"a":9007199254740992}`))
}
