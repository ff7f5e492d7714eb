package client

import (
	"context"
	"errors"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/locuskv/locus/api"
)

// StaticToken returns a value for Options.Token that always gives the same token.
func StaticToken(token string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) { return token, nil }
}

// withToken adds the user's token to a call, if the options have one.
func (c *conns) withToken(ctx context.Context) (context.Context, error) {
	if c.token == nil {
		return ctx, nil
	}
	token, err := c.token(ctx)
	switch token = strings.TrimSpace(token); {
	case err != nil && ctx.Err() != nil:
		return nil, endedBefore(ctx)
	case err != nil:
		return nil, &AuthenticationError{Reason: "the client could not get its token: " + err.Error()}
	case token == "":
		return nil, &AuthenticationError{Reason: "the client's token is empty"}
	case strings.ContainsFunc(token, func(r rune) bool { return r < ' ' || r > '~' }):
		return nil, &AuthenticationError{Reason: "the client's token has a line break or another character that no token has"}
	}
	return metadata.AppendToOutgoingContext(ctx, api.AuthorizationKey, api.BearerPrefix+token), nil
}

// authenticationError returns the refusal in the error of a gRPC call, or nil. A node sends it only in place of
// starting a call, so no request of the call was executed.
func authenticationError(err error) error {
	if refusal, ok := errors.AsType[*AuthenticationError](api.FromStatus(err)); ok {
		return refusal
	}
	return nil
}
