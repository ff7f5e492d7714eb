package protolimit

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
)

type message = descriptorpb.DescriptorProto

func wide(n int, name string) *message {
	m := new(message)
	for range n {
		m.NestedType = append(m.NestedType, &message{Name: &name})
	}
	return m
}

func deep(levels int) *message {
	m := wide(1, "innermost")
	for range levels {
		m = &message{NestedType: []*message{m}}
	}
	return m
}

func TestCheck(t *testing.T) {
	for name, c := range map[string]struct {
		m    *message
		want error
	}{
		"many small elements":     {wide(freeElements, ""), nil},
		"too many small elements": {wide(2*freeElements, ""), ErrRefused},
		"many elements with data": {wide(2*freeElements, "twelve bytes"), nil},
		"deep":                    {deep(maxDepth - 2), nil},
		"too deep":                {deep(maxDepth), ErrRefused},
	} {
		encoded, err := proto.Marshal(c.m)
		require.NoError(t, err)
		assert.Equal(t, c.want, Check(c.m, encoded, false), name)
		assert.Zero(t, testing.AllocsPerRun(1, func() { _ = Check(c.m, encoded, false) }), name)
	}
}

// TestWhatNoEncoderWrites: the decoders are more lenient than the check, so it must not stop at what it cannot read.
func TestWhatNoEncoderWrites(t *testing.T) {
	m := &descriptorpb.SourceCodeInfo_Location{Path: []int32{1, 2, 3}}
	packed, err := proto.Marshal(m)
	require.NoError(t, err)

	assert.NoError(t, Check(m, packed, false))
	assert.Equal(t, ErrRefused, Check(m, bytes.Repeat(packed, 2), false), "a packed array in two parts")
	assert.Equal(t, ErrRefused, Check(m, packed[:len(packed)-1], false), "a field without its end")
}
