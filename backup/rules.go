package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
)

// rules are the placement rules of a keyspace. The lists are separated by spaces, so that keyspaces can be compared.
type rules struct {
	Regions     string `json:"regions,omitempty"`
	Zones       string `json:"zones,omitempty"`
	LeaseRegion string `json:"lease_region,omitempty"`
	LeaseZone   string `json:"lease_zone,omitempty"`
	Strict      bool   `json:"strict,omitempty"`
}

func rulesOf(k client.KeyspaceInfo) rules {
	return rules{strings.Join(k.Regions(), " "), strings.Join(k.Zones(), " "), k.LeaseRegion, k.LeaseZone, k.Strict}
}

// chooseRules gives a target the rules in the backup, or else those of the keyspace that it replaces. A strict binding
// of that keyspace, or of its table, comes before both.
func (s *restorer) chooseRules(t *target, live map[string]client.KeyspaceInfo) {
	present := live[t.name]
	if records := live[strings.TrimSuffix(t.name, keys.IndexSuffix)]; records.Strict && !present.Strict {
		present = records
	}
	if s.o.NoRules {
		t.Rules = rules{}
	}
	kept := rulesOf(present)
	if t.Rules != (rules{}) && t.Rules != kept {
		if !kept.Strict {
			return
		}
		s.done.Omitted = append(s.done.Omitted, Omission{Kind: "rules", Keyspace: t.Name, Reason: "keyspace " + present.Name + " keeps its strict rules"})
	}
	t.Rules = kept
	if kept.Regions+kept.Zones != "" { // these may have too few nodes for the number in the backup
		t.Replicas = present.Replicas
	}
}

// createWithRules creates a keyspace with the target's rules. If they are preferences that the cluster refuses, it does
// without them, and sets f.rulesRefused.
func (f *filler) createWithRules(ctx context.Context, name string, o client.KeyspaceOptions, create func(client.KeyspaceOptions) error) error {
	r := f.Rules
	with := o
	with.Regions = strings.Fields(r.Regions)
	with.Zones = strings.Fields(r.Zones)
	with.LeaseRegion = r.LeaseRegion
	with.LeaseZone = r.LeaseZone
	with.Strict = r.Strict
	var gate version.Gate
	gate.Raise(version.Number(f.version))
	tooOld := gate.Refuse(version.Regions)
	err := tooOld
	if err == nil || r == (rules{}) {
		if err = create(with); r == (rules{}) || !errors.As(err, new(*client.InvalidArgumentError)) {
			return err
		}
	}
	if r.Strict {
		return fmt.Errorf("this cluster can't keep its strict rules: %w; --no-rules (RestoreOptions.NoRules) ignores those in the backup, but not those of a replaced keyspace", err)
	}
	f.rulesRefused = err
	if err = create(o); err == nil && tooOld != nil && r.Regions+r.LeaseRegion == "" { // earlier versions take zones afterwards
		f.rulesRefused = f.db.AlterKeyspace(ctx, name, client.KeyspaceChange{Zones: with.Zones, LeaseZone: &r.LeaseZone})
	}
	return err
}
