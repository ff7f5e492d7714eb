package admincmd

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/querycmd"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/admin/health"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/text/units"
)

// KeyspaceCommand returns "locus keyspace".
func KeyspaceCommand(env *cli.Env) *cobra.Command {
	return cli.CommandGroup("keyspace", "Create, show, alter and drop keyspaces",
		"  locus keyspace create flights --split-at D,K,O\n  locus keyspace list",
		keyspaceCreate(env), keyspaceList(env), keyspaceShow(env), querycmd.KeyspaceDescribe(env), keyspaceAlter(env), keyspaceRename(env), keyspaceDrop(env))
}

// keyspaceFlags holds the flags of "keyspace create".
type keyspaceFlags struct {
	partition string
	delimiter string
	depth     int
	length    int
	elements  int
	splitAt   []string
	splitInto int
	replicas  int
	merge     mergeFlag
	quota     cli.SizeFlag
	rules     ruleFlags
	audit     bool
}

func keyspaceCreate(env *cli.Env) *cobra.Command {
	var f keyspaceFlags
	c := &cobra.Command{
		Use: "create NAME", Short: "Create a keyspace, and wait until its ranges have their replicas",
		Long: `Create a keyspace. The command returns when its ranges have their replicas, or one on each live node.

A range-partitioned keyspace keeps its keys in order. A hash-partitioned one distributes them evenly, and scans
return them in the order of their hashes. A group rule says which keys always stay in the same range, so that they can be
written together: those with the same prefix up to the N-th delimiter, or with the same first N bytes or tuple elements.
Without a rule, each key is a group.

To give a table, a queue or an app placement rules from the start, create its keyspace first. That of an app or of
partitioned tables needs --group-elements 1, and that of queues --group-delim / --group-depth 1.`,
		Example: "  locus keyspace create flights --split-at D,K,O\n" +
			"  locus keyspace create orders --group-delim / --group-depth 1\n" +
			"  locus keyspace create sessions --partition hash --split-into 8",
		Args: cli.ExactArgs(1),
	}
	c.Flags().StringVar(&f.partition, "partition", "range", "how keys are assigned to ranges: range or hash")
	c.Flags().StringVar(&f.delimiter, "group-delim", "", "delimiter that ends a group's prefix, one byte")
	c.Flags().IntVar(&f.depth, "group-depth", 0, "how many delimiters a group's prefix has")
	c.Flags().IntVar(&f.length, "group-len", 0, "length of a group's prefix in bytes")
	c.Flags().IntVar(&f.elements, "group-elements", 0, "how many tuple elements a group's prefix has")
	c.Flags().Var((*keyList)(&f.splitAt), "split-at", "keys at which ranges begin, KEY,... or one tuple (range partitioning); may be repeated")
	c.Flags().IntVar(&f.splitInto, "split-into", 0, "initial number of ranges (hash partitioning)")
	c.Flags().IntVar(&f.replicas, "replicas", inventory.DefaultReplicas, "replicas of each range, up to 7")
	c.Flags().Var(&f.merge, "merge", mergeUsage+" (default on)")
	c.Flags().Var(&f.quota, "quota", quotaUsage)
	c.Flags().BoolVar(&f.audit, "audit", false, auditUsage)
	f.rules.add(c)
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		o, err := f.options(env.Keys())
		return func(ctx context.Context, db *client.DB) error {
			if err := db.CreateKeyspace(ctx, args[0], o); err != nil {
				return explainMissingReplicas(ctx, env, db, err)
			}
			return showKeyspace(ctx, env, db, args[0])
		}, err
	})
	return c
}

// explainMissingReplicas adds the reason to the error of a creation that did not end in time, if it waited for replicas
// that no disk has room for.
func explainMissingReplicas(ctx context.Context, env *cli.Env, db *client.DB, err error) error {
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	ctx, cancel := env.WithHintTimeout(context.WithoutCancel(ctx), 2*time.Second)
	defer cancel()
	if s, failed := db.Status(ctx); failed == nil && health.WithoutRoom(s) != "" {
		return fmt.Errorf("%w; its ranges wait for replicas: %s (see locus status)", err, health.WithoutRoom(s))
	}
	return err
}

// options validates the flags and translates them to the client's options.
func (f *keyspaceFlags) options(keys output.Keys) (client.KeyspaceOptions, error) {
	o := client.KeyspaceOptions{SplitInto: f.splitInto, Merge: client.MergePolicy(f.merge), Quota: uint64(f.quota), Audited: f.audit}
	o.Regions, o.Zones = trimmed(f.rules.regions), trimmed(f.rules.zones)
	o.LeaseRegion = f.rules.leaseRegion
	o.LeaseZone = f.rules.leaseZone
	o.Strict = f.rules.strict
	if f.replicas < 1 {
		return o, errNoReplicas
	}
	if f.replicas != inventory.DefaultReplicas {
		o.Replicas = f.replicas
	}
	switch f.partition {
	case "range":
		o.Partition = client.PartitionRange
	case "hash":
		o.Partition = client.PartitionHash
	default:
		return o, fmt.Errorf("--partition %q is neither range nor hash", f.partition)
	}
	switch {
	case f.delimiter == "" && f.depth != 0:
		return o, errors.New("--group-depth needs --group-delim")
	case f.delimiter != "" && f.length != 0:
		return o, errors.New("--group-len cannot be combined with --group-delim or --group-depth")
	case f.delimiter != "":
		if len(f.delimiter) != 1 {
			return o, fmt.Errorf("--group-delim %q is not one byte", f.delimiter)
		}
		if f.depth < 1 {
			return o, fmt.Errorf("--group-delim needs a --group-depth of at least 1, not %d", f.depth)
		}
		o.Group = client.GroupRule{Delimiter: f.delimiter[0], Depth: f.depth}
	}
	if f.length < 0 || f.splitInto < 0 {
		return o, errors.New("--group-len and --split-into can't be negative")
	}
	o.Group.Length, o.Group.Elements = f.length, f.elements
	keys.Tuple, keys.OfTable = keys.Tuple || f.elements > 0, nil // the keyspace does not exist yet
	splitAt, err := splitKeys(f.splitAt, keys.Tuple)
	if err != nil {
		return o, fmt.Errorf("--split-at: %w", err)
	}
	if len(splitAt) > 0 && o.Partition == client.PartitionHash {
		return o, errors.New("--split-at is for range partition; a hash-partitioned keyspace takes --split-into")
	}
	if f.splitInto > 0 && o.Partition == client.PartitionRange {
		return o, errors.New("--split-into is for hash partition; a range-partitioned keyspace takes --split-at")
	}
	for _, text := range splitAt {
		k, err := keys.Parse(text)
		if err != nil {
			return o, fmt.Errorf("--split-at: %w", err)
		}
		if len(k) == 0 {
			return o, errors.New("--split-at has an empty key")
		}
		o.SplitAt = append(o.SplitAt, k)
	}
	return o, nil
}

// keyList is a repeated flag whose commas are interpreted once it is known whether its keys are tuples.
type keyList []string

func (l *keyList) String() string { return strings.Join(*l, ",") }
func (l *keyList) Type() string   { return "stringSlice" }

func (l *keyList) Set(text string) error {
	*l = append(*l, text)
	return nil
}

// splitKeys divides the values of --split-at at their commas, except for tuples.
func splitKeys(values []string, tuples bool) (texts []string, _ error) {
	for _, v := range values {
		if tuples && strings.HasPrefix(v, "(") {
			texts = append(texts, v)
		} else if list, err := csv.NewReader(strings.NewReader(v)).Read(); err == nil || v == "" {
			texts = append(texts, list...)
		} else {
			return nil, err
		}
	}
	return texts, nil
}

func keyspaceList(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "list", Short: "List the keyspaces with their sizes", Example: "  locus keyspace list", Args: cli.ExactArgs(0),
	}
	c.RunE = env.WithDeadline(cli.Plain(func(ctx context.Context, db *client.DB) error {
		spaces, err := db.KeyspaceSizes(ctx)
		if err != nil {
			return err
		}
		if env.JSON() {
			return output.JSON(env.Out, lists.Map(spaces, toKeyspaceJSON))
		}
		headings := []string{"name", "partition", "group"}
		if slices.ContainsFunc(spaces, func(k client.KeyspaceSize) bool { return hasRules(k.KeyspaceInfo) }) {
			headings = append(headings, "replicas")
		}
		t := output.NewTable(append(headings, "merge", "size")...)
		for _, k := range spaces {
			cells := []string{k.Name, inventory.KeyspaceOf(k).Partition, groupText(k.Group), replicasText(k.KeyspaceInfo)}[:len(headings)]
			if k.Protected {
				cells[0] += " (protected)"
			}
			if k.Audited {
				cells[0] += " (audited)"
			}
			t.Row(append(cells, k.Merge.String(), sizeText(k))...)
		}
		return t.Write(env.Out, "")
	}))
	return c
}

func keyspaceShow(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "show NAME", Short: "Print a keyspace and its ranges", Example: "  locus keyspace show flights", Args: cli.ExactArgs(1),
	}
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		return func(ctx context.Context, db *client.DB) error { return showKeyspace(ctx, env, db, args[0]) }, nil
	})
	return c
}

func keyspaceDrop(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "drop NAME", Short: "Drop a keyspace and all its data",
		Long: `Drop a keyspace and all its data, including its locks. Stop the programs that hold those locks first: one that is cut
off from the cluster does not learn of the drop before its lease ends.`,
		Example: "  locus keyspace drop flights", Args: cli.ExactArgs(1),
	}
	describe := func(_ context.Context, db *client.DB, args []string) (cli.Removal, error) {
		if args[0] == "default" {
			return cli.Removal{}, &client.InvalidArgumentError{Reason: `keyspace "default" always exists and can't be dropped`}
		}
		return cli.Removal{Action: "drop", Keyspace: args[0], Span: db.Keyspace(args[0]).Span(nil, nil)}, nil
	}
	c.RunE = env.Guard(c, describe, env.WithDeadline, func(args []string) (cli.Action, error) {
		return func(ctx context.Context, db *client.DB) error {
			return db.DropKeyspace(ctx, args[0])
		}, nil
	})
	return c
}

// keyspaceJSON is a keyspace in --output json.
type keyspaceJSON struct {
	inventory.Keyspace
	Ranges []RangeJSON `json:"ranges,omitempty"`
}

func toKeyspaceJSON(k client.KeyspaceSize) keyspaceJSON {
	out := keyspaceJSON{Keyspace: inventory.KeyspaceOf(k)}
	if k.Group.Depth > 0 { // unlike in the HTTP API, a delimiter above 0x7f is not taken as a code point
		out.GroupDelim = string([]byte{k.Group.Delimiter})
	}
	return out
}

// showKeyspace prints one keyspace and its ranges.
func showKeyspace(ctx context.Context, env *cli.Env, db *client.DB, name string) error {
	ks := db.Keyspace(name)
	info, err := ks.Info(ctx)
	if err != nil {
		return err
	}
	ranges, err := ks.Ranges(ctx)
	if err != nil {
		return err
	}
	size := client.KeyspaceSize{KeyspaceInfo: info}
	for _, r := range ranges {
		size.Bytes += r.Bytes
	}
	if env.JSON() {
		out := toKeyspaceJSON(size)
		out.Ranges = toRangesJSON(env, ranges)
		return output.JSON(env.Out, out)
	}
	rules := ""
	if hasRules(info) {
		rules = "replicas   " + replicasText(info) + "\n"
	}
	if info.Protected {
		rules += "protected  only tables write to it\n"
	}
	if info.Audited {
		rules += "audited    all access is logged\n"
	}
	if info.Quota > 0 {
		rules += "size       " + sizeText(size) + "\n"
	}
	if _, err := fmt.Fprintf(env.Out, "keyspace   %s\npartition  %s\ngroup      %s\n%smerge      %s\nranges     %d\n",
		info.Name, inventory.KeyspaceOf(size).Partition, groupText(info.Group), rules, info.Merge, len(ranges)); err != nil {
		return err
	}
	return rangeTable(env, ranges).Write(env.Out, "  ")
}

// sizeText describes the size of a keyspace and its quota.
func sizeText(k client.KeyspaceSize) string {
	switch {
	case k.OverQuota:
		return fmt.Sprintf("%s, over its quota of %s", units.Bytes(k.Bytes), units.Bytes(k.Quota))
	case k.Quota > 0:
		return fmt.Sprintf("%s of %s", units.Bytes(k.Bytes), units.Bytes(k.Quota))
	}
	return units.Bytes(k.Bytes)
}

// groupText describes a group rule in words.
func groupText(g client.GroupRule) string {
	switch {
	case g.Depth > 0:
		return fmt.Sprintf("up to %q number %d", g.Delimiter, g.Depth)
	case g.Length > 0:
		return fmt.Sprintf("first %d bytes", g.Length)
	case g.Elements > 0:
		return fmt.Sprintf("up to tuple element %d", g.Elements)
	}
	return "each key"
}
