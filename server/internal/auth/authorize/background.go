package authorize

import (
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/udf"
)

// This file has what tasks and jobs need in addition if their function is a procedure, which reaches beyond its key.

// isProcedure reports whether any version of a function is a procedure.
func (s *scope) isProcedure(function string) bool {
	if r, native := s.Functions.Native.Lookup(function); native {
		return r.Kind() == udf.KindProcedure
	}
	return slices.ContainsFunc(s.Map.FunctionVersions(function), func(i *locuspb.FunctionInfo) bool { return i.Kind == udf.KindProcedure.String() })
}

// restrictErrors hides the details of a procedure's errors, unless the user may read all that it can when it runs for a
// caller (rule U15).
func (s *scope) restrictErrors(function string, version uint32, caller string) {
	if app := appOf(function); app != "" {
		s.restricted = s.restricted || !s.user.AllowsApp(api.PermissionRead, app)
		return
	}
	if active, ok := functions.Choose(s.Map.FunctionVersions(function), function, version); ok {
		version = active.Version // Ready would need a lease to choose it
	}
	f, ready := s.Functions.Ready(function, version)
	defer f.Release()
	sees := ready && (functions.AsCaller(f.Runnable) && caller == s.user.Name || s.readsAll(functions.KeyspacesOf(f.Runnable)))
	s.restricted = s.restricted || !sees
}

// MayRead returns an error unless the user may read a global key, whose keyspace the node knows.
func (p Principal) MayRead(key []byte) error {
	if p.all {
		return nil
	}
	if p.user == nil {
		return errNoUser
	}
	s := scope{Checker: p.c, user: p.user, fetched: true}
	s.key(api.PermissionRead, key, showsRecords)
	return s.err
}

const showsRecords = "the procedure of a trigger or a job learns of the records"
