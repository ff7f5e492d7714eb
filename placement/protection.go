package placement

import (
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
)

// checkDropProtection refuses to drop one half of a protected table. What a restore has left over is no table yet.
func checkDropProtection(ks *locuspb.Keyspace) error {
	if !ks.Protected || keys.ForRestores(ks.Name) {
		return nil
	}
	return invalid("keyspace %q and keyspace %q hold a protected table: drop it with locus table drop, or run locus table unprotect first",
		ks.Name, keys.Partner(ks.Name))
}

// checkRenameProtection refuses a rename, one of all, that would leave a protected table with mismatched halves, or
// without its protection (rule O20).
func (d *core) checkRenameProtection(req *locuspb.RenameKeyspaceRequest, all []*locuspb.RenameKeyspaceRequest) error {
	from, partner := d.cat.spaces[req.From], keys.Partner(req.To)
	isPartner := func(r *locuspb.RenameKeyspaceRequest) bool {
		return r.To == partner && d.cat.spaces[r.From].GetProtected()
	}
	switch {
	case keys.ForRestores(req.To):
	case from.Protected && !slices.ContainsFunc(all, isPartner):
		return invalid("keyspace %q is one half of a protected table: rename the other half to %q in the same command", req.From, partner)
	case !from.Protected && (d.cat.spaces[req.To].GetProtected() || d.cat.spaces[partner].GetProtected()):
		return invalid("keyspace %q belongs to a protected table, and %q is not protected: "+
			"restore both of its keyspaces with a program of this release, or run locus table unprotect first", req.To, req.From)
	}
	return nil
}
