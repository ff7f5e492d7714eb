package transport

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/locuskv/locus/api/locuspb"
)

// TestTooManyElements: a node ends the stream of a request that it will not decode, with the requests of other callers.
func TestTooManyElements(t *testing.T) {
	request := func(n int) *locuspb.Request {
		conditions := slices.Repeat([]*locuspb.Condition{{Key: []byte("key")}}, n)
		return &locuspb.Request{Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{Conditions: conditions}}}
	}
	assert.NoError(t, CheckRequest(request(130_000)))
	assert.ErrorContains(t, CheckRequest(request(500_000)), "too many keys or conditions")
}
