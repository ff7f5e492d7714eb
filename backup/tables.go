package backup

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/tuple"
)

// Rule O20: The two keyspaces of a protected table are saved and restored together.
// A backup that selects one of them takes both. A restore of the records takes the indexes too, and gives them the matching
// name. Any other choice of one is refused before anything is written. The placement driver renames a protected keyspace
// only together with its partner, and replaces it only with a protected one (placement/protection.go). That also stops
// the programs of earlier releases, which in addition cannot read a backup that has such a keyspace (plan.format).
//
// Without it: yesterday's index is restored beside today's records, and a unique index accepts a duplicate.
//
// Tests: TestO20….

// withPartners returns the keyspaces that a backup selects, with the other halves of protected tables.
func (s selection) withPartners(all []client.KeyspaceInfo) ([]string, error) {
	selected, exists := slices.Clone(s.Selected), make(map[string]bool)
	for _, k := range all {
		exists[k.Name] = true
	}
	for _, k := range all {
		partner := keys.Partner(k.Name)
		switch {
		case !k.Protected || !exists[partner] || keys.ForRestores(k.Name):
		case slices.Contains(s.Excluded, k.Name) != slices.Contains(s.Excluded, partner):
			return nil, fmt.Errorf("keyspaces %q and %q hold a protected table: exclude both, or neither", k.Name, partner)
		case slices.Contains(s.Selected, k.Name) || slices.Contains(s.Selected, partner):
			selected = append(selected, k.Name, partner)
		}
	}
	return selected, nil
}

// format returns the format of the files with the plan. Earlier releases would ignore strict rules, protection and
// groups of tuple elements, so a backup with those has a format that they refuse.
func (p *plan) format() byte {
	if slices.ContainsFunc(p.Keyspaces, func(k keyspace) bool { return k.Rules.Strict }) {
		return formatWithStrictRules
	}
	if slices.ContainsFunc(p.Keyspaces, func(k keyspace) bool { return k.Protected || k.Elements > 0 }) {
		return formatWithTables
	}
	return formatVersion
}

// completeTables adds the indexes of protected tables to the options, and returns the backup's keyspaces with the protection
// that they get. A table is protected if it was in the backup, or if the one that it replaces is.
func (s *restorer) completeTables(live map[string]client.KeyspaceInfo) ([]keyspace, error) {
	s.o.Keyspaces, s.o.As = slices.Clone(s.o.Keyspaces), maps.Collect(maps.All(s.o.As))
	all, saved := slices.Clone(s.manifest.Keyspaces), make(map[string]*keyspace)
	for i := range all {
		saved[all[i].Name] = &all[i]
	}
	s.manifest.recognizePartitions(saved)
	newName := func(old string) string { return cmp.Or(s.o.As[old], old) }
	for _, old := range slices.Sorted(maps.Keys(saved)) { // the records come before their indexes
		k := saved[old]
		partner := saved[keys.Partner(old)]
		name := newName(old)
		replaces := live[name].Protected || live[keys.Partner(name)].Protected
		switch {
		case !s.wanted(old):
			continue
		case !replaces && !k.Protected && (partner == nil || !partner.Protected):
			if partner != nil && !s.wanted(partner.Name) {
				reason := fmt.Sprintf("it was not selected; if it forms a table with %s, restore both or run locus table repair", old)
				s.done.Omitted = append(s.done.Omitted, Omission{Kind: "records", Keyspace: partner.Name, Reason: reason})
			}
			continue
		case partner == nil && replaces:
			return nil, fmt.Errorf("keyspace %q belongs to a protected table, and backup %s lacks the other half, %q: "+
				"restore it under another name (--as), or run locus table unprotect first", name, s.place.id, keys.Partner(old))
		case partner == nil: // the backup caught the table while it was being created or dropped
			k.Protected = false
			reason := fmt.Sprintf("the backup lacks the other half of the table, %s", keys.Partner(old))
			s.done.Omitted = append(s.done.Omitted, Omission{Kind: "protection", Keyspace: old, Reason: reason})
			continue
		case slices.Contains(s.o.Exclude, partner.Name):
			return nil, fmt.Errorf("keyspaces %q and %q hold a protected table: exclude both, or neither", old, partner.Name)
		case !strings.HasSuffix(old, keys.IndexSuffix):
			s.o.As[partner.Name] = cmp.Or(s.o.As[partner.Name], name+keys.IndexSuffix)
			if !s.wanted(partner.Name) {
				s.o.Keyspaces = append(s.o.Keyspaces, partner.Name)
			}
		case !s.wanted(partner.Name):
			return nil, fmt.Errorf("keyspace %q has the indexes of a protected table, and can't be restored without the records: "+
				"select %q, which restores both, or rebuild the indexes with locus table repair", old, partner.Name)
		case name != newName(partner.Name)+keys.IndexSuffix || strings.HasSuffix(newName(partner.Name), keys.IndexSuffix):
			return nil, fmt.Errorf("keyspaces %q and %q hold a protected table, and can't be restored as %q and %q: "+
				"give only the first a new name, which does not end in %q", partner.Name, old, newName(partner.Name), name, keys.IndexSuffix)
		}
		k.Protected, partner.Protected = true, true
	}
	return all, nil
}

// recognizePartitions gives partitioned tables the group rule and the protection that they need, if a program of an earlier
// release has saved them without. The first key of such a keyspace is a definition, (nil, 0, name).
func (m *manifest) recognizePartitions(saved map[string]*keyspace) {
	for _, p := range m.Parts {
		if len(p.Files) == 0 || !bytes.HasPrefix(p.Files[0].First, tuple.MustPack(nil, 0)) {
			continue
		}
		k := saved[m.byID[p.Keyspace].Name]
		if !k.Hashed && k.layout().Group == (keys.GroupRule{}) && saved[k.Name+keys.IndexSuffix] != nil {
			k.Elements, k.Protected = 1, true
		}
	}
}

// units divides targets into those that can only be renamed together: each by itself, or the two of a protected table.
func units(targets []*target) (out [][]*target) {
	at := make(map[string]int)
	for _, t := range targets {
		if i, ok := at[keys.Partner(t.name)]; ok && t.Protected {
			out[i] = append(out[i], t)
		} else {
			at[t.name], out = len(out), append(out, []*target{t})
		}
	}
	return out
}
