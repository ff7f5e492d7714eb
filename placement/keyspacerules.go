package placement

import (
	"cmp"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/protocol/version"
)

// rulesOf returns the placement rules of a range. A strict keyspace that was dropped keeps its rules until its data is
// deleted.
func (d *core) rulesOf(r *rangeState) locality.Rules {
	id, _ := keys.KeyspaceOf(r.desc.Span.Start)
	switch {
	case r.id == ids.SystemRange || d.cat.own[id]:
		return locality.RulesOf(d.cat.systemRules)
	case d.cat.dropped[id].GetStrict():
		return locality.RulesOf(d.cat.dropped[id])
	}
	return locality.RulesOf(d.keyspaceOf(r))
}

// checkRules returns an error if the nodes can't satisfy what is new in a keyspace's rules. What the old rules had
// stays allowed, so that a rule can be loosened while a zone is lost. For a new keyspace, old is nil.
func (d *core) checkRules(old, ks *locuspb.Keyspace) error {
	if ks.Replicas > maxReplicas {
		return &api.LimitError{What: "number of replicas", Limit: maxReplicas, Got: int64(ks.Replicas)}
	}
	was := locality.RulesOf(old)
	rules := locality.RulesOf(ks)
	nodes := d.cl.staying()

	// Apart from a change of a user's keyspace that involves only zones, rules need the cluster version with regions,
	// and the reports of the nodes.
	if old == nil || IsOwn(ks.Name) || ks.Strict || ks.LeaseRegion != "" || len(ks.Regions) > 0 {
		if err := cmp.Or(d.needVersion(version.Regions), d.nodesReported()); err != nil {
			return err
		}
	}

	// Rules that become strict are checked as if they were all new.
	if rules.Strict && !was.Strict {
		was = locality.Rules{}
	}

	// The regions and zones that the rules name must exist.
	regions := level{"region", (*locuspb.NodeInfo).GetRegion}
	zones := level{"zone", (*locuspb.NodeInfo).GetZone}
	if err := cmp.Or(
		regions.check(nodes, ks.Name, ks.Regions, ks.LeaseRegion, append([]string{was.Lease.Region}, was.Regions...)),
		zones.check(nodes, ks.Name, ks.Zones, ks.LeaseZone, append([]string{was.Lease.Zone}, was.Zones...)),
	); err != nil {
		return err
	}

	// The rules must allow enough nodes, unless the change makes the shortage no worse. A majority of the replicas is
	// enough for the strict keyspace of a restore.
	replicas := d.replicasOf(ks)
	hosts := len(allowedBy(nodes, rules))
	noWorse := replicas <= d.replicasOf(old) && hosts >= len(allowedBy(nodes, was))
	enoughToRestore := ks.Strict && keys.ForRestores(ks.Name) && hosts >= quorum(replicas)
	switch {
	case rules.Strict && rules.Where() == "":
		return invalid(
			"keyspace %s would be strict without regions or zones: give --regions or --zones, or --strict=false",
			ks.Name)
	case hosts > 0 && !canLead(nodes, rules) && canLead(nodes, was):
		return invalid("keyspace %s would have its leases in %s, but no node there may have its replicas",
			ks.Name, rules.Lease)
	case hosts >= replicas || noWorse || enoughToRestore:
		return nil
	case rules.Where() != "":
		return invalid(
			"keyspace %s would have %d replicas, and its %s have %s: add nodes, or give more %[3]s or fewer replicas",
			ks.Name, replicas, lowestLevel(ks), english.Plural(hosts, "node", ""))
	}
	return invalid("keyspace %s would have %d replicas, and the cluster has %s: add nodes first",
		ks.Name, replicas, english.Plural(hosts, "node", ""))
}

// level is a kind of label that nodes have and rules name: the region or the zone.
type level struct {
	name  string
	label func(*locuspb.NodeInfo) string
}

// check validates the labels of this level that a keyspace names for its replicas and for its leases. Some node must
// have each label that is not in accepted, and the rules must allow replicas where they want the leases.
func (l level) check(nodes []*node, keyspace string, replicas []string, lease string, accepted []string) error {
	for i, label := range append(slices.Clone(replicas), lease) {
		noLeaseRule := label == "" && i == len(replicas)
		isAccepted := label != "" && slices.Contains(accepted, label)
		if noLeaseRule || isAccepted {
			continue
		}
		if err := l.checkLabel(nodes, label); err != nil {
			return err
		}
	}

	if lease != "" && len(replicas) > 0 && !slices.Contains(replicas, lease) {
		return invalid(
			"keyspace %s would have its leases in %s %s, but replicas only in %s: alter --lease-%[2]s or --%[2]ss too",
			keyspace, l.name, lease, english.WordSeries(replicas, "and"))
	}
	return nil
}

// checkLabel returns an error unless every node has a label of this level, and some node has this one.
func (l level) checkLabel(nodes []*node, label string) error {
	var labels []string
	for _, n := range nodes {
		if l.label(n.info) == "" {
			return invalid("%s (%s) has no %s: start all nodes with --%[3]s first", n.id, n.info.Address, l.name)
		}
		labels = append(labels, l.label(n.info))
	}
	slices.Sort(labels)
	if !slices.Contains(labels, label) {
		return invalid("no node is in %s %q: the %[1]ss are %[3]s",
			l.name, label, english.WordSeries(slices.Compact(labels), "and"))
	}
	return nil
}

// lowestLevel names the narrowest level at which a keyspace's rules confine its replicas, for an error message.
func lowestLevel(ks *locuspb.Keyspace) string {
	if len(ks.Zones) > 0 {
		return "zones"
	}
	return "regions"
}

// allowedBy returns the nodes on which the rules want replicas.
func allowedBy(nodes []*node, rules locality.Rules) []*node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool {
		return !rules.Allows(locality.PlaceOf(n.info))
	})
}

// canLead reports whether there is a node on which the rules want both replicas and leases.
func canLead(nodes []*node, rules locality.Rules) bool {
	return slices.ContainsFunc(allowedBy(nodes, rules), func(n *node) bool {
		return rules.Lease.Contains(locality.PlaceOf(n.info))
	})
}

// Rule L46: The indexes of a table follow the rules of its records.
// A keyspace NAME-indexes that is created without rules gets those of NAME, and changes in the same write as NAME does.
// It may be given other rules, except that no creation, change or rename leaves it outside a strict binding of NAME.
//
// Without it: the indexed fields of a table that is bound to one region are stored in all regions.
//
// Tests: TestL46IndexesFollowTheirTable; in internal/suites/regions, TestStrictCreation.

// inheritRules gives a new keyspace of indexes the rules of its table, unless it has rules of its own. The restores of
// earlier releases pass no rules, so the temporary keyspace of a restore likewise inherits the rules of the keyspace
// that it will replace, if those are strict.
func (d *core) inheritRules(ks *locuspb.Keyspace) {
	name, inherits := strings.CutSuffix(ks.Name, keys.IndexSuffix)
	if rest, restoring := strings.CutPrefix(ks.Name, keys.RestoringPrefix); restoring {
		_, name, _ = strings.Cut(rest, "-")
		inherits = d.cat.spaces[name].GetStrict()
	}

	source := d.cat.spaces[name]
	rules := locality.RulesOf(source)
	if inherits && !rules.IsZero() && locality.RulesOf(ks).IsZero() && d.cat.version.at >= version.Regions {
		rules.Apply(ks)
		ks.Replicas = cmp.Or(ks.Replicas, source.Replicas)
	}
}

// withIndexes returns the keyspaces to write when old is altered to ks: ks itself and, if it has to change too, the
// keyspace of its indexes.
func (d *core) withIndexes(old, ks *locuspb.Keyspace) ([]*locuspb.Keyspace, error) {
	indexes := d.cat.spaces[ks.Name+keys.IndexSuffix]
	was := locality.RulesOf(old)
	rules := locality.RulesOf(ks)
	indexRules := locality.RulesOf(indexes)

	// The indexes follow if they have no rules of their own. They also follow a strict table, unless they are strictly
	// bound to another place.
	bindsIndexes := rules.Strict && !rules.Loosens(indexRules)
	follows := bindsIndexes || indexRules.IsZero() || indexRules.Equal(was)
	unchanged := rules.Equal(was) && (rules.IsZero() || ks.Replicas == old.Replicas)
	if indexes == nil || unchanged || !follows || d.cat.version.at < version.Regions {
		return []*locuspb.Keyspace{ks}, checkBinding(ks, d.cat.spaces[keys.Partner(ks.Name)])
	}

	// Indexes with their own number of replicas keep it, unless the new rules allow too few nodes for that number.
	next := proto.CloneOf(indexes)
	rules.Apply(next)
	sameReplicas := d.replicasOf(indexes) == d.replicasOf(old)
	tooFewNodes := len(allowedBy(d.cl.staying(), rules)) < d.replicasOf(next) && rules.Where() != ""
	if sameReplicas || tooFewNodes {
		next.Replicas = ks.Replicas
	}
	return []*locuspb.Keyspace{ks, next}, nil
}

// checkBinding returns an error if a table's records are strictly bound and its indexes are not bound likewise. The
// keyspaces may come in either order, and partner may be nil.
func checkBinding(ks, partner *locuspb.Keyspace) error {
	records := ks
	indexes := partner
	if strings.HasSuffix(ks.Name, keys.IndexSuffix) {
		records = partner
		indexes = ks
	}

	rules := locality.RulesOf(records)
	if indexes != nil && locality.RulesOf(indexes).Loosens(rules) {
		return invalid("keyspace %s is strictly bound to %s, so keyspace %s, which has its indexes, must be too",
			records.Name, rules.Where(), indexes.Name)
	}
	return nil
}

// keepRules gives a renamed keyspace without rules those of the keyspace that it replaces, which may be nil. It refuses
// a rename that would loosen a strict binding. all has the renames that take effect together, including this one.
func (d *core) keepRules(renamed, replaced *locuspb.Keyspace, all []*locuspb.RenameKeyspaceRequest) error {
	was := locality.RulesOf(replaced)
	rules := locality.RulesOf(renamed)
	switch {
	case rules.Loosens(was):
		return invalid(
			"keyspace %s is strictly bound to %s, and %s, which would replace it, is not: alter one of them first",
			replaced.Name, was.Where(), renamed.RenamedFrom)
	case rules.IsZero():
		was.Apply(renamed)
	}

	// The table's other keyspace may get its name from one of the other renames.
	partner := keys.Partner(renamed.Name)
	if i := slices.IndexFunc(all, func(r *locuspb.RenameKeyspaceRequest) bool { return r.To == partner }); i >= 0 {
		partner = all[i].From
	}
	return checkBinding(renamed, d.cat.spaces[partner])
}
