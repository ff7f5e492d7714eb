package udf

import (
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/structures/fulltx"
)

// accessError is the error of a transaction together with a copy that says where it occurred. Only the copy reaches the
// caller. The transaction needs the original to recognize its own failure.
type accessError struct{ located, original error }

func (e *accessError) Error() string   { return e.located.Error() }
func (e *accessError) Unwrap() []error { return []error{e.located, e.original} }

// locate adds the procedure and the keyspaces of an access to an invalid argument or an exceeded limit, which the caller
// would otherwise attribute to the call itself. It returns other errors unchanged.
func (g *ProcedureGuard) locate(err error, a *fulltx.Access) error {
	place := fmt.Sprintf(` (procedure %q, keyspace "%s")`, g.rules.function, strings.Join(keyspacesOf(a), `" or "`))
	m := api.ToProto(err)
	switch api.Code(m.Code) {
	case api.CodeInvalidArgument:
		m.Message += place
	case api.CodeLimit:
		m.What += place
	default:
		return err
	}
	return &accessError{api.FromProto(m), err}
}

func keyspacesOf(a *fulltx.Access) (names []string) {
	_ = a.Each(func(a *fulltx.Access) error {
		names = append(names, a.Keyspace)
		return nil
	})
	slices.Sort(names)
	return slices.Compact(names)
}

// deniedIn sets the keyspace of a new *api.PermissionError. It returns other errors unchanged.
func deniedIn(keyspace string, err error) error {
	if e, ok := err.(*api.PermissionError); ok {
		e.Keyspace = keyspace
	}
	return err
}
