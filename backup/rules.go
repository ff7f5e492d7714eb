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

// rules are the placement rules of a keyspace. Regions and Zones are lists of names, joined by spaces so that
// keyspaces can be compared with ==.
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

// chooseRules decides which rules a target gets. A strict binding of the live keyspace with its name, or of that
// keyspace's table, comes first. Next are the rules in the backup, and last those of the live keyspace.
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
		s.done.Omitted = append(s.done.Omitted, Omission{
			Kind:     "rules",
			Keyspace: t.Name,
			Reason:   "keyspace " + present.Name + " keeps its strict rules",
		})
	}
	t.Rules = kept
	if kept.Regions+kept.Zones != "" {
		// These regions or zones may have too few nodes for the number of replicas in the backup.
		t.Replicas = present.Replicas
	}
}

// createWithRules creates a keyspace with the target's rules. If the cluster refuses rules that are not strict, it
// creates the keyspace without them, and sets f.rulesRefused.
func (f *filler) createWithRules(
	ctx context.Context, name string, o client.KeyspaceOptions, create func(client.KeyspaceOptions) error,
) error {
	r := f.Rules
	with := o
	with.Regions = strings.Fields(r.Regions)
	with.Zones = strings.Fields(r.Zones)
	with.LeaseRegion = r.LeaseRegion
	with.LeaseZone = r.LeaseZone
	with.Strict = r.Strict
	if r == (rules{}) {
		return create(with)
	}

	// The rules count as refused if the cluster's version is too old for them, or if the cluster finds them invalid.
	var gate version.Gate
	gate.Raise(version.Number(f.version))
	tooOld := gate.Refuse(version.Regions)
	err := tooOld
	if tooOld == nil {
		err = create(with)
		if !errors.As(err, new(*client.InvalidArgumentError)) {
			return err
		}
	}
	if r.Strict {
		return fmt.Errorf(
			"this cluster can't keep its strict rules: %w; --no-rules (RestoreOptions.NoRules) ignores those in the backup, but not those of a replaced keyspace",
			err)
	}

	f.rulesRefused = err
	if err := create(o); err != nil {
		return err
	}

	// A cluster version without regions accepts zones, but only for a keyspace that exists.
	if tooOld != nil && r.Regions+r.LeaseRegion == "" {
		f.rulesRefused = f.db.AlterKeyspace(ctx, name, client.KeyspaceChange{
			Zones:     with.Zones,
			LeaseZone: &r.LeaseZone,
		})
	}
	return nil
}
