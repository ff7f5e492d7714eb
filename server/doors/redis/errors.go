package redisdoor

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/redis"
	"github.com/locuskv/locus/server/doors"
)

// words are those with which errors begin, by the codes of doors.Code. Others begin with ERR.
//
// Clients repeat by themselves what failed with TRYAGAIN, so this word is only for commands of which nothing was done.
// conn.safeReply also takes the other commands of the pipeline into account (rule U16).
var words = map[string]string{
	doors.CodeNotOneGroup:      "CROSSSLOT Keys in request don't hash to the same slot:",
	doors.CodePermissionDenied: "NOPERM",
	doors.CodeRateLimited:      "TRYAGAIN",
	doors.CodeConflict:         "TRYAGAIN",
	doors.CodeDiskFull:         "OOM",
	doors.CodeOverloaded:       "TRYAGAIN",
	doors.CodeUnavailable:      "TRYAGAIN",
	doors.CodeTimeout:          "TRYAGAIN",
}

const errStopping = redis.Error("TRYAGAIN the node is stopping; nothing was done")

// errorOf returns the answer for an error.
func errorOf(err error) redis.Error {
	if own := redis.Error(""); errors.As(err, &own) {
		return own
	}
	if missing := (*client.FunctionNotFoundError)(nil); errors.As(err, &missing) && missing.Name == redis.Function {
		return redis.Error(fmt.Sprintf("ERR node %s runs an older release, which does not support this command: upgrade it", missing.Node))
	}
	if refusal, ok := errors.AsType[*client.AuthenticationError](err); ok && doors.Code(err) == doors.CodeUnauthenticated {
		return redis.Error("NOAUTH Authentication required: " + refusal.Reason)
	}
	if unknown, ok := errors.AsType[*client.AmbiguousError](err); ok {
		err = unknown // programs recognize it by the beginning of its text
	}
	code := doors.Code(err)
	if code == doors.CodeStopping {
		return errStopping
	}
	return redis.Error(cmp.Or(words[code], "ERR") + " " + doors.Message(err))
}

// unknownCommand is the error for a command that is none, with the beginning of its arguments.
func unknownCommand(args [][]byte) error {
	const most = 128
	var rest strings.Builder
	for _, arg := range args[1:] {
		if rest.Len() >= most {
			break
		}
		fmt.Fprintf(&rest, "'%s' ", arg[:min(len(arg), most-rest.Len())])
	}
	return redis.Error(fmt.Sprintf("ERR unknown command '%s', with args beginning with: %s", args[0][:min(len(args[0]), most)], rest.String()))
}
