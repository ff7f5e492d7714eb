package httpdoor

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/server/doors"
)

// TestStreamUsers: watches must not occupy all clients of the pool, or no other user could make a request.
func TestStreamUsers(t *testing.T) {
	s := newStreams(defaultMaxStreams)
	begin := func(user int) (end func(), code string) {
		_, end, err := s.begin(t.Context(), strconv.Itoa(user), share.Claimant{Owner: strconv.Itoa(user)}, 1)
		if err != nil {
			return nil, doors.Code(err)
		}
		return end, ""
	}
	endFirst, _ := begin(0)
	for user := 1; user < maxStreamUsers; user++ {
		_, code := begin(user)
		require.Empty(t, code)
	}
	endSecond, code := begin(0)
	require.Empty(t, code)
	endFirst()
	_, code = begin(maxStreamUsers)
	require.Equal(t, doors.CodeOverloaded, code)
	endSecond()
	_, code = begin(maxStreamUsers)
	require.Empty(t, code)
}
