package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
)

// defaultReplicas is the number of replicas of a keyspace that names none.
const defaultReplicas = 3

const quotaUsage = "size of keys and values above which the keyspace takes no more data, such as 10GiB; 0 means no quota"

var errNoReplicas = errors.New("--replicas must be at least 1")

func keyspaceAlter(env *cli.Env) *cobra.Command {
	var (
		replicas  int
		zones     []string
		leaseZone string
		merge     mergeFlag
		quota     cli.SizeFlag
	)
	c := &cobra.Command{
		Use: "alter NAME", Short: "Change a keyspace's replicas, zones, lease zone, merge policy or quota",
		Long: `Change where the replicas and leases of a keyspace should be. Omitted settings are unchanged. The command returns when the
change is recorded. The ranges then follow, each by adding replicas before it removes any; "locus status" counts those that
have not yet, and "locus range explain" says what one waits for.

A range has a replica outside --zones only while it would have too few otherwise, and has its lease outside --lease-zone only
while no replica there can lead. An empty value allows all zones again.

With --merge on, small ranges merge after an hour without writes, but the boundaries from --split-at, --split-into and
"locus range split" stay. --merge all removes those too.

A keyspace above its --quota refuses writes that add data, as on a nearly full disk, until records are deleted or the quota is
raised. Only an administrator of the cluster may change a quota.`,
		Example: "  locus keyspace alter orders --replicas 5 --zones a,b,c --lease-zone a\n  locus keyspace alter orders --zones '' --lease-zone ''\n" +
			"  locus keyspace alter orders --quota 10GiB",
		Args: cli.ExactArgs(1),
	}
	c.Flags().IntVar(&replicas, "replicas", 0, "replicas of each range, up to 7; an even number survives no more failures than the odd one below it")
	c.Flags().StringSliceVar(&zones, "zones", nil, "zones over which the replicas are spread, ZONE,...")
	c.Flags().StringVar(&leaseZone, "lease-zone", "", "preferred zone for leaseholders")
	c.Flags().Var(&merge, "merge", mergeUsage)
	c.Flags().Var(&quota, "quota", quotaUsage)
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		change := client.KeyspaceChange{Replicas: replicas, Merge: client.MergePolicy(merge)}
		if c.Flags().Changed("replicas") && replicas < 1 {
			return nil, errNoReplicas
		}
		if c.Flags().Changed("zones") {
			change.Zones = []string{}
			for _, zone := range zones {
				change.Zones = append(change.Zones, strings.TrimSpace(zone))
			}
		}
		if c.Flags().Changed("lease-zone") {
			change.LeaseZone = &leaseZone
		}
		if c.Flags().Changed("quota") {
			change.Quota = new(uint64(quota))
		}
		if change.Replicas == 0 && change.Zones == nil && change.LeaseZone == nil && merge == 0 && change.Quota == nil {
			return nil, errors.New("locus keyspace alter needs --replicas, --zones, --lease-zone, --merge or --quota")
		}
		return func(ctx context.Context, db *client.DB) error {
			if err := db.AlterKeyspace(ctx, args[0], change); err != nil {
				return err
			}
			return showKeyspace(ctx, env, db, args[0])
		}, nil
	})
	return c
}

// hasRules says whether somebody has said where a keyspace's replicas should be, or how many.
func hasRules(k client.KeyspaceInfo) bool {
	return k.Replicas != 0 || k.Zones() != nil || k.LeaseZone != ""
}

// replicasText describes where a keyspace wants its replicas.
func replicasText(k client.KeyspaceInfo) string {
	text := fmt.Sprint(cmp.Or(k.Replicas, defaultReplicas))
	if zones := k.Zones(); zones != nil {
		text += " in " + strings.Join(zones, ",")
	}
	if k.LeaseZone != "" {
		text += ", led from " + k.LeaseZone
	}
	return text
}
