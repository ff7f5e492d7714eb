package functions

import (
	"bytes"
	"slices"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
)

// AccountProcedure records the usage and the log of one run of a procedure or a view. A discarded run may have seen
// inconsistent data, so its log is not kept.
func (f *Manager) AccountProcedure(call *locuspb.CallRequest, p *host.Procedure, u Usage) {
	u.RecordsRead, u.BytesRead = p.Used.RecordsRead, p.Used.BytesRead
	if u.Err == nil && !u.Discarded && !call.DryRun {
		u.recordsWritten, u.bytesWritten = p.Used.RecordsWritten, p.Used.BytesWritten
	}
	f.Account(call.Function, call.Version, &u)
	if !u.Discarded && worthKeeping(&p.Log, u.Err) {
		keyspace, _ := keys.KeyspaceOf(call.Key)
		var home *locuspb.Span
		if len(call.Key) > 0 {
			home = &locuspb.Span{Start: call.Key, End: keys.Next(call.Key)}
		}
		f.Logs.Add(call.Function, &p.Log, &locuspb.LoggedCall{
			Keyspaces: KeyspacesOf(p.Function), Span: home,
			Version: call.Version, RangeId: uint64(u.RangeID), Keyspace: f.Map.NameOf(keyspace),
			Key: bytes.Clone(p.Info.Key), CallId: bytes.Clone(p.Info.ID[:]),
		}, u.Err)
	}
}

// AsCaller reports whether a procedure runs with the grants of its caller.
func AsCaller(procedure udf.Runnable) bool {
	declared, ok := procedure.(interface{ Capabilities() udf.Capabilities })
	return ok && declared.Capabilities().AsCaller
}

// KeyspacesOf returns the names and patterns of the keyspaces that a procedure can read.
func KeyspacesOf(procedure udf.Runnable) (names []string) {
	declared, ok := procedure.(interface{ Capabilities() udf.Capabilities })
	if !ok {
		return []string{api.AllKeyspaces}
	}
	for _, k := range declared.Capabilities().Keyspaces {
		names = append(names, k.Name)
	}
	return names
}

// MainKeyspacesOf is KeyspacesOf without the keyspaces that hold the indexes of the others.
func MainKeyspacesOf(view udf.Runnable) []string {
	all := KeyspacesOf(view)
	return slices.DeleteFunc(slices.Clone(all), func(name string) bool {
		table, indexes := strings.CutSuffix(name, tables.IndexSuffix)
		return indexes && slices.Contains(all, table)
	})
}
