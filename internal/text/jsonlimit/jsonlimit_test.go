package jsonlimit

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestCheck(t *testing.T) {
	const limit, long = 8, "[1,2,3,4,5,6,7,8,9]"
	for text, refused := range map[string]bool{
		`[1,2,3,4,5]`:                false,
		long:                         true,
		`[1,2,3] [4,5,6]`:            true,
		`[1,2,3,,4,5,6,7,8,9]`:       false, // the decoder refuses it
		`{"a":1,"a":` + long + `}`:   true,
		"{\"\xff\":" + long + `}`:    true,
		`{"record":` + long + `}`:    false,
		`["record",` + long + `]`:    true,
		`{"a":"record","b":[1,2,3]}`: true,
	} {
		assert.Equal(t, refused, Check([]byte(text), limit, "record") != nil, text)
	}

	escaped := strings.Repeat(`\u0000`, maxString)
	assert.NoError(t, Check([]byte(`"`+escaped+`"`), limit))
	assert.ErrorContains(t, Check([]byte(`"a`+escaped+`"`), limit), "a string of 1048577 bytes")
}

func TestLonger(t *testing.T) {
	for text, want := range map[string]bool{
		`[[1,2,3],{"a":[4]}]`: false,
		`[1,2] 3`:             false,
		` [1,2,3]`:            true,
		`[1,2,3] x`:           true,
		`{"a":1,"b":2,"c":3}`: false,
		``:                    false,
	} {
		assert.Equal(t, want, Longer([]byte(text), 2), text)
	}
}
