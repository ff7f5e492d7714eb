package api

import (
	"fmt"
	"time"

	"github.com/locuskv/locus/api/locuspb"
)

// DeniedError says that a user lacks a permission. Nothing was done. errors.Is(err, ErrPermission) holds.
type DeniedError struct {
	User   string
	Needs  Grant  // the grant that would allow the request; the zero value if none would
	Reason string // why the request needs it, if that is not obvious
}

func (e *DeniedError) Error() string {
	if e.Needs.Permission == "" {
		return "locus: permission denied: " + e.Reason
	}
	reason := ""
	if e.Reason != "" {
		reason = " (" + e.Reason + ")"
	}
	return fmt.Sprintf("locus: permission denied: user %q lacks the permission %s%s; an administrator can grant it with: %s",
		e.User, e.Needs, reason, e.Needs.Command(e.User))
}

// Is makes errors.Is(err, ErrPermission) hold.
func (e *DeniedError) Is(target error) bool { return target == ErrPermission }

// AuthenticationError says that the caller has no valid certificate or token. Nothing was done.
// errors.Is(err, ErrPermission) holds.
type AuthenticationError struct{ Reason string }

func (e *AuthenticationError) Error() string { return "locus: authentication failed: " + e.Reason }

// Is makes errors.Is(err, ErrPermission) hold.
func (e *AuthenticationError) Is(target error) bool { return target == ErrPermission }

// RateLimitError says that a user has reached a limit on one node. Nothing was done. It wraps an *OverloadedError.
type RateLimitError struct {
	User       string
	Resource   string // "requests" or "fuel"
	Limit      int64  // per second
	RetryAfter time.Duration
}

func (e *RateLimitError) Error() string {
	return fmt.Sprintf("locus: user %q has reached the limit of %d %s per second on this node; retry after %s", e.User, e.Limit, e.Resource, e.RetryAfter)
}

// Unwrap returns the error that clients of earlier releases see instead.
func (e *RateLimitError) Unwrap() error {
	return &OverloadedError{What: e.what(), RetryAfter: e.RetryAfter}
}

func (e *RateLimitError) what() string { return fmt.Sprintf("the rate limit of user %q", e.User) }

// UserExistsError names a user that already exists.
type UserExistsError struct{ Name string }

func (e *UserExistsError) Error() string { return fmt.Sprintf("locus: user %q already exists", e.Name) }

// UserNotFoundError names a user that does not exist.
type UserNotFoundError struct{ Name string }

func (e *UserNotFoundError) Error() string {
	return fmt.Sprintf("locus: user %q does not exist; create it with: locus user create %s", e.Name, shellWord(e.Name))
}

// authError converts the errors of this file. Refusals use codes that earlier releases know.
func authError(err error) *locuspb.Error {
	switch e := err.(type) {
	case *DeniedError:
		g := GrantToProto(e.Needs)
		g.Keyspace, g.Function = message(g.Keyspace), message(g.Function)
		return &locuspb.Error{Code: uint32(CodePermission), User: e.User, Grant: g, Message: e.Reason}
	case *AuthenticationError:
		return &locuspb.Error{Code: uint32(CodePermission), Unauthenticated: true, Message: e.Reason}
	case *RateLimitError:
		return &locuspb.Error{
			Code: uint32(CodeOverloaded), What: e.what(), User: e.User, Message: e.Resource, Limit: e.Limit, RetryAfterMs: millisUp(e.RetryAfter),
		}
	case *UserExistsError:
		return &locuspb.Error{Code: uint32(CodeUserExists), User: e.Name}
	case *UserNotFoundError:
		return &locuspb.Error{Code: uint32(CodeUserNotFound), User: e.Name}
	}
	return nil
}

// authErrorFromProto is the inverse of authError; nil for other errors.
func authErrorFromProto(m *locuspb.Error) error {
	switch code := Code(m.Code); {
	case code == CodePermission && m.Grant != nil:
		return &DeniedError{User: m.User, Needs: GrantFromProto(m.Grant), Reason: m.Message}
	case code == CodePermission && m.Unauthenticated:
		return &AuthenticationError{Reason: m.Message}
	case code == CodeOverloaded && m.User != "":
		return &RateLimitError{User: m.User, Resource: m.Message, Limit: m.Limit, RetryAfter: wait(m.RetryAfterMs)}
	case code == CodeUserExists:
		return &UserExistsError{Name: m.User}
	case code == CodeUserNotFound:
		return &UserNotFoundError{Name: m.User}
	}
	return nil
}
