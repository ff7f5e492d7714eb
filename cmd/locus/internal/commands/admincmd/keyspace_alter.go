package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/internal/protocol/locality"
)

const quotaUsage = "size of keys and values above which the keyspace takes no more data, such as 10GiB; " +
	"0 means no quota"

const auditUsage = "count all requests for the keyspace and its indexes in the nodes' audit logs"

var errNoReplicas = errors.New("--replicas must be at least 1")

func keyspaceAlter(env *cli.Env) *cobra.Command {
	var (
		replicas int
		rules    ruleFlags
		system   bool
		audit    bool
		merge    mergeFlag
		quota    cli.SizeFlag
	)
	c := &cobra.Command{
		Use: "alter NAME", Short: "Change a keyspace's replicas, placement rules, merge policy, quota or audit",
		Long: `Change where the replicas and leases of a keyspace should be. Omitted settings are unchanged. The command returns when the
change is recorded. The ranges then follow, each by adding replicas before it removes any; "locus status" counts those that
have not yet, and "locus range explain" says what one waits for.

A range has a replica outside --zones only while it would have too few otherwise, and has its lease outside --lease-zone only
while no replica there can lead. An empty value allows all zones again. The same holds for regions. With --strict,
a range stays under-replicated rather than leave. The keyspace NAME-indexes of a table or an app follows the rules of NAME.

With --merge on, small ranges merge after an hour without writes, but the boundaries from --split-at, --split-into and
"locus range split" stay. --merge all removes those too.

A keyspace above its --quota refuses writes that add data, as on a nearly full disk, until records are deleted or the quota is
raised. Only an administrator of the cluster may change a quota, or end an audit with --audit=false.`,
		Example: "  locus keyspace alter orders --replicas 5 --zones a,b,c --lease-zone a\n" +
			"  locus keyspace alter orders --zones '' --lease-zone ''\n" +
			"  locus keyspace alter orders --quota 10GiB\n  locus keyspace alter --system --lease-region eu",
		Args: func(c *cobra.Command, args []string) error {
			if system {
				return cli.ExactArgs(0)(c, args)
			}
			return cli.ExactArgs(1)(c, args)
		},
	}

	c.Flags().IntVar(&replicas, "replicas", 0,
		"replicas of each range, up to 7; an even number survives no more failures than the odd one below it")
	c.Flags().BoolVar(&system, "system", false,
		"instead of NAME, alter the system range, whose leaseholder runs the placement driver")
	rules.add(c)
	c.Flags().Var(&merge, "merge", mergeUsage)
	c.Flags().Var(&quota, "quota", quotaUsage)
	c.Flags().BoolVar(&audit, "audit", false, auditUsage)

	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		change := client.KeyspaceChange{Replicas: replicas, Merge: client.MergePolicy(merge)}
		if c.Flags().Changed("replicas") && replicas < 1 {
			return nil, errNoReplicas
		}
		change.Quota = ifGiven(c, "quota", uint64(quota))
		change.Audited = ifGiven(c, "audit", audit)
		rules.change(c, &change)

		settings := []string{
			"replicas", "regions", "zones", "lease-region", "lease-zone", "strict", "audit", "merge", "quota",
		}
		if !slices.ContainsFunc(settings, c.Flags().Changed) {
			return nil, errors.New(
				"locus keyspace alter needs --replicas, --regions, --zones, --lease-region, --lease-zone, --strict, --audit, --merge or --quota")
		}

		return func(ctx context.Context, db *client.DB) error {
			if system {
				return db.AlterSystem(ctx, change)
			}
			if err := db.AlterKeyspace(ctx, args[0], change); err != nil {
				return err
			}
			return showKeyspace(ctx, env, db, args[0])
		}, nil
	})
	return c
}

// ruleFlags holds the flags for placement rules.
type ruleFlags struct {
	regions, zones         []string
	leaseRegion, leaseZone string
	strict                 bool
}

func (f *ruleFlags) add(c *cobra.Command) {
	c.Flags().StringSliceVar(&f.regions, "regions", nil, "regions over which the replicas are spread, REGION,...")
	c.Flags().StringSliceVar(&f.zones, "zones", nil, "zones over which the replicas are spread, ZONE,...")
	c.Flags().StringVar(&f.leaseRegion, "lease-region", "", "preferred region for leaseholders")
	c.Flags().StringVar(&f.leaseZone, "lease-zone", "", "preferred zone for leaseholders")
	c.Flags().BoolVar(&f.strict, "strict", false, "never make a replica outside --regions and --zones")
}

// change copies the rules whose flags were given into a change of a keyspace.
func (f *ruleFlags) change(c *cobra.Command, to *client.KeyspaceChange) {
	to.Regions = trimmed(f.regions)
	to.Zones = trimmed(f.zones)
	to.Strict = ifGiven(c, "strict", f.strict)
	to.LeaseRegion = ifGiven(c, "lease-region", f.leaseRegion)
	to.LeaseZone = ifGiven(c, "lease-zone", f.leaseZone)
}

// trimmed removes the spaces around names. The list of a flag that was not given stays nil.
func trimmed(names []string) []string {
	for i := range names {
		names[i] = strings.TrimSpace(names[i])
	}
	return names
}

// ifGiven returns a pointer to the value if the flag was given, and otherwise nil.
func ifGiven[T any](c *cobra.Command, flag string, value T) *T {
	if !c.Flags().Changed(flag) {
		return nil
	}
	return &value
}

// hasRules reports whether a keyspace has placement rules or an explicit number of replicas.
func hasRules(k client.KeyspaceInfo) bool {
	return k.Replicas != 0 || rulesText(k) != ""
}

// replicasText describes the number of replicas of a keyspace, and its placement rules.
func replicasText(k client.KeyspaceInfo) string {
	return fmt.Sprint(cmp.Or(k.Replicas, inventory.DefaultReplicas)) + rulesText(k)
}

// rulesText describes the placement rules of a keyspace, as the end of a phrase. It is empty if there are none.
func rulesText(k client.KeyspaceInfo) (text string) {
	if k.Strict {
		text = " strictly"
	}
	if zones := k.Zones(); zones != nil {
		text += " in " + strings.Join(zones, ",")
	}
	if regions := k.Regions(); regions != nil {
		text += " in region " + strings.Join(regions, ",")
	}
	if k.LeaseRegion != "" {
		text += ", led from " + locality.Place{Region: k.LeaseRegion, Zone: k.LeaseZone}.String()
	} else if k.LeaseZone != "" {
		text += ", led from " + k.LeaseZone
	}
	return text
}
