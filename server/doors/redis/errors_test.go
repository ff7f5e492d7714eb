package redisdoor

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/redis"
)

// TestErrors: clients repeat by themselves what failed with TRYAGAIN. So a write whose outcome is not known must have another
// word, whatever the reason is. A node of an older program is named.
func TestErrors(t *testing.T) {
	for _, c := range []struct {
		err  error
		want string
	}{
		{&client.AmbiguousError{Cause: client.ErrClosed}, "ERR it is not known whether the command took effect: the node is stopping$"},
		{&client.AmbiguousError{Cause: context.DeadlineExceeded}, "ERR it is not known whether the command took effect: context deadline exceeded$"},
		{client.ErrClosed, "TRYAGAIN the node is stopping"},
		{&client.OverloadedError{What: "a queue"}, "TRYAGAIN "},
		{&client.DiskFullError{}, "OOM "},
		{&client.NotOneGroupError{}, "CROSSSLOT "},
		{client.ErrResultNotKept, "ERR "},
		{&client.FunctionNotFoundError{Name: redis.Function, Node: "n2"}, "ERR node n2 runs an older release"},
		{errLongAnswer, string(errLongAnswer)},
	} {
		require.Regexp(t, "^"+c.want, string(errorOf(c.err)))
	}
}
