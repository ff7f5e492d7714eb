package authcmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/protocol/namepattern"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/tuple"
)

var permissions = []string{"read", "write", "execute", "monitor", "admin"}

// GrantCommand returns "locus grant". It accepts every command line that api.Grant.Command returns.
func GrantCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "grant PERMISSIONS [FUNCTION]", Short: "Give a user permissions on an app, a keyspace or a prefix",
		Long: `Give a user permissions. PERMISSIONS is one of these, or several with commas between them:

  read     get, scan, query, watch, export and back up
  write    put, delete and import --replace; conditions, additions and other imports need read too
  execute  call or run FUNCTION, even on records that the user may not read
  admin    read and write, and create, alter and drop the keyspace
  monitor  see the cluster's statistics and activity, but no data; or FUNCTION's statistics, and its log for readable records

-k is required except for monitor, and '*' stands for all keyspaces. LOCUS_KEYSPACE and the shell's keyspace are ignored.
A keyspace or FUNCTION can be a pattern such as 'shop_*'. "admin" alone, without -k, is the permission to do everything
in the cluster.

With --prefix or --partition, execute confines the call: FUNCTION and the calls that it sends can reach only the keys of
the user's grants of that function, and those that the user may access itself. --unconfined lifts that limit.

With --app in place of -k, admin allows everything for that app, including deploys. execute then needs no FUNCTION, and
allows all but the internal ones; with --partition, only the calls that are confined to that partition.`,
		Example: "  locus grant admin --app tickets --to team\n  locus grant execute --app tickets --partition acme --to ann\n" +
			"  locus grant read,write --app tickets --queue mail --to mailer\n" +
			"  locus grant read,write -k orders --prefix eu/ --to shop\n" +
			"  locus grant read,write -k box --partition acme --to ann\n  locus grant read --table orders --to shop\n" +
			"  locus grant execute mean-salary -k staff --exact --arg '{\"min_group\":5}' --to ann\n" +
			"  locus grant admin -k 'shop_*' --to shop\n  locus grant monitor 'shop_*' --to shop\n  locus grant admin --to ops",
	}
	f := newGrantFlags(env, c, "to", "the user who gets the permissions")
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		grants, err := f.grants(args)
		return func(ctx context.Context, db *client.DB) error {
			change, err := f.auth(db).Grant(ctx, f.user, grants...)
			if err != nil {
				return err
			}
			warnOfGrants(ctx, env, db, f.user, grants)
			return printChange(env, change, "granted %s to %q", grantsText(grants), f.user)
		}, err
	})
	return c
}

// RevokeCommand returns "locus revoke".
func RevokeCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "revoke PERMISSIONS [FUNCTION]", Short: "Take back permissions that were granted",
		Long: "Take back permissions. The watches and runs that relied on them end, the jobs pause, and the tasks fail. A grant is\n" +
			"revoked with the arguments that it was given with, which \"locus user show\" lists. If the user lacks some grants of a\n" +
			"list, the others are revoked and the command fails.",
		Example: "  locus revoke write -k orders --prefix eu/ --from shop\n  locus revoke admin --from ops",
	}
	f := newGrantFlags(env, c, "from", "the user who loses the permissions")
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		grants, err := f.grants(args)
		return func(ctx context.Context, db *client.DB) error { return revoke(ctx, f, db, grants) }, err
	})
	return c
}

func revoke(ctx context.Context, f *grantFlags, db *client.DB, grants []client.Grant) (failed error) {
	env, user := f.env, f.user
	var revoked []client.Grant
	var last client.AuthChange // a node that has confirmed the last change has the earlier ones too
	// Administrators who revoke their own grant can't look afterwards. A failed lookup only costs the warnings.
	before, _ := findUser(ctx, db, user)
	defer warnOfRemaining(env, before, grants)
	for _, g := range grants {
		if change, err := f.auth(db).Revoke(ctx, user, g); err != nil {
			failed = errors.Join(failed, err)
		} else {
			revoked, last = append(revoked, g), change
		}
	}
	if len(revoked) == 0 {
		return failed
	}
	return errors.Join(failed, printRevocation(env, last, "revoked %s from %q", grantsText(revoked), user))
}

// warnOfRemaining names the other grants of a user that give some of the access that was to be revoked.
func warnOfRemaining(env *cli.Env, u client.User, revoked []client.Grant) {
	for _, kept := range u.Grants {
		if !slices.ContainsFunc(revoked, kept.Equal) && slices.ContainsFunc(revoked, func(g client.Grant) bool { return givesPartOf(kept, g) }) {
			warn(env, "%q still has access through another grant: %s", u.Name, kept)
		}
	}
}

// givesPartOf reports whether kept gives the permission of g on some of its keys.
func givesPartOf(kept, g client.Grant) bool {
	if kept.Equal(api.ClusterAdmin()) {
		return true
	}
	_, onApp := g.App()
	permission := kept.Permission == g.Permission ||
		kept.Permission == client.PermissionAdmin && (onApp || g.Permission == client.PermissionRead || g.Permission == client.PermissionWrite)
	names := namepattern.Overlap(kept.Keyspace, g.Keyspace) &&
		(kept.Function == "" || onApp && g.Function == "" || namepattern.Overlap(kept.Function, g.Function))
	keys := bytes.HasPrefix(g.Prefix, kept.Prefix) || bytes.HasPrefix(kept.Prefix, g.Prefix)
	argument := kept.Argument == nil || g.Argument == nil || bytes.Equal(kept.Argument, g.Argument)
	return permission && names && keys && argument
}

// grantFlags are the flags that grant and revoke share.
type grantFlags struct {
	env                              *cli.Env
	cmd                              *cobra.Command
	auth                             func(*client.DB) client.Auth
	userFlag                         string
	user, keyspace, prefix, argument string
	table, partition, app, queue     string
	exact, unconfined                bool
}

func newGrantFlags(env *cli.Env, c *cobra.Command, flag, usage string) *grantFlags {
	f := &grantFlags{env: env, cmd: c, auth: prepareFlag(c), userFlag: flag}
	userFlag(env, c, &f.user, flag, usage)
	// This hides the global -k, whose default would make a grant apply to a keyspace that nobody has named.
	c.Flags().StringVarP(&f.keyspace, "keyspace", "k", "", "the keyspace, a pattern such as 'shop_*', or '*' for all; required except for monitor, and admin on the cluster")
	c.Flags().StringVar(&f.prefix, "prefix", "", "only the keys that begin with this")
	c.Flags().StringVar(&f.partition, "partition", "", "only the partition with this value, with all its tables and local indexes")
	c.Flags().StringVar(&f.table, "table", "", "instead of -k: a table, or a keyspace of partitioned tables, with its keyspace of indexes")
	c.Flags().StringVar(&f.app, "app", "", "instead of -k: an app, or a pattern such as 'shop-*'")
	c.Flags().StringVar(&f.queue, "queue", "", "with --app: only this queue; a worker needs read,write")
	c.MarkFlagsMutuallyExclusive("prefix", "partition", "queue")
	c.MarkFlagsMutuallyExclusive("prefix", "table")
	c.MarkFlagsMutuallyExclusive("keyspace", "table", "app")
	c.Flags().BoolVar(&f.exact, "exact", false, "with execute: a run must cover the whole keyspace or prefix, not a part of it")
	c.Flags().BoolVar(&f.unconfined, "unconfined", false, "with execute on a prefix or partition: a call that begins there may reach all that the function declares")
	c.MarkFlagsMutuallyExclusive("unconfined", "app")
	c.Flags().StringVar(&f.argument, "arg", "", "with execute: the only argument that is allowed, usually `JSON`")
	c.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 || len(args) > 2 {
			return fmt.Errorf("%s takes 1 or 2 arguments, not %d: locus %s", cmd.CommandPath(), len(args), cli.UseLine(cmd))
		}
		return nil
	}
	c.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		switch {
		case len(args) == 0:
			return permissions, cobra.ShellCompDirectiveNoFileComp
		case len(args) == 1 && (strings.Contains(args[0], "execute") || args[0] == "monitor"):
			return env.CompleteNames(cli.FunctionNames)(cmd, args, typed)
		}
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return f
}

// grants returns one grant for each permission of the command line. Admin comes last, so that administrators who revoke
// their own grants can finish.
func (f *grantFlags) grants(args []string) ([]client.Grant, error) {
	names, changed := strings.Split(args[0], ","), f.cmd.Flags().Changed
	for _, name := range names {
		if !slices.Contains(permissions, name) {
			return nil, fmt.Errorf("the permission %q is not read, write, execute, monitor or admin", name)
		}
	}
	if slices.Contains(names, "monitor") {
		if len(names) > 1 || slices.ContainsFunc([]string{"keyspace", "prefix", "partition", "table", "app", "queue", "exact", "arg", "unconfined"}, changed) {
			return nil, fmt.Errorf("monitor takes no other permission, and no keyspace or keys: %s monitor [FUNCTION]", f.cmd.CommandPath())
		}
		if slices.Contains(args, "") { // probably an unset variable
			return nil, errors.New("FUNCTION is empty: leave it out to cover the cluster")
		}
		return []client.Grant{api.MonitorGrant(strings.Join(args[1:], ""))}, required("--"+f.userFlag+" USER", f.user)
	}
	prefix, err := f.keys()
	keyspace, execute := cmp.Or(f.table, f.keyspace, f.app), slices.Contains(names, "execute")
	switch {
	case err != nil:
		return nil, err
	case changed("prefix") && len(prefix) == 0: // probably an unset variable
		return nil, errors.New("--prefix is empty: leave it out to cover all keys")
	case changed("app") && (f.app == "" || f.app == client.AllKeyspaces || slices.Contains(args, "")):
		return nil, errors.New("--app and FUNCTION need a name, or a pattern such as 'shop-*'")
	case changed("queue") && (f.app == "" || f.queue == "" || execute):
		return nil, errors.New("--queue needs a name and --app, and is not for execute")
	case execute && len(args) == 1 && f.app == "":
		return nil, fmt.Errorf("execute needs the name of a function: %s execute FUNCTION", f.cmd.CommandPath())
	case !execute && len(args) == 2:
		return nil, fmt.Errorf("only execute and monitor take a function, and %q is no flag; write several permissions as read,write", args[1])
	case !execute && (f.exact || f.unconfined || changed("arg")):
		return nil, errors.New("--exact, --arg and --unconfined are only for execute")
	case args[0] == "admin" && !slices.ContainsFunc([]string{"keyspace", "prefix", "partition", "table", "app"}, changed):
		keyspace = client.AllKeyspaces
	case keyspace == "":
		return nil, errors.New("-k KEYSPACE is required, or -k '*' for all keyspaces; LOCUS_KEYSPACE and the shell's keyspace do not apply")
	}
	var grants []client.Grant
	for _, name := range permissions {
		if !slices.Contains(names, name) {
			continue
		}
		g := client.Grant{Permission: client.Permission(name), Keyspace: keyspace, Prefix: prefix}
		if f.app != "" && (g.Permission == client.PermissionExecute || len(prefix) == 0) {
			g.Keyspace = api.AppMark + f.app
		}
		if g.Permission == client.PermissionExecute {
			g.Function, g.Exact = strings.Join(args[1:], ""), f.exact
			g.Unconfined = f.unconfined
			if changed("arg") {
				g.Argument = append([]byte{}, f.argument...) // an empty argument is not nil
			}
		}
		grants = append(grants, g)
		if f.table != "" && g.Permission != client.PermissionExecute {
			g.Keyspace += tables.IndexSuffix
			grants = append(grants, g)
		}
	}
	return grants, required("--"+f.userFlag+" USER", f.user)
}

// keys returns the prefix that --prefix, --partition or --queue gives.
func (f *grantFlags) keys() ([]byte, error) {
	name := cmp.Or(f.keyspace, f.app)
	switch keyspace, _, shared := strings.Cut(f.table, ":"); {
	case shared:
		return nil, fmt.Errorf("a grant covers all tables in %s: use --app %[1]s, --table %[1]s, or -k %[1]s --partition VALUE", keyspace)
	case f.cmd.Flags().Changed("partition") && (f.partition == "" || name == "" || strings.ContainsAny(name, ":*")):
		return nil, errors.New("--partition needs a value, and -k with the name of a keyspace, or --app with that of an app")
	case f.queue != "":
		return []byte(appfmt.Queues + f.queue + "/"), nil
	case f.partition != "":
		scope, err := f.env.Scope(name, f.partition)
		return scope.Prefix, err
	}
	prefix, err := f.env.KeysIn(name).Parse(f.prefix)
	if err != nil {
		return nil, fmt.Errorf("--prefix: %w", err)
	}
	return prefix, nil
}

// warnOfGrants names what may be a mistake in the grants of one command. They have been given, so a failed lookup only
// costs its warning.
func warnOfGrants(ctx context.Context, env *cli.Env, db *client.DB, user string, grants []client.Grant) {
	name, _ := grants[0].App()
	if !strings.HasSuffix(name, "*") {
		spaces, err := db.Keyspaces(ctx)
		i := slices.IndexFunc(spaces, func(k client.KeyspaceInfo) bool { return k.Name == name })
		if err == nil && i < 0 {
			warn(env, "keyspace %q does not exist yet; the grant applies when it does", name)
		}
		isQueue := appfmt.Unprotected(grants[0].Prefix)
		if _, err := tuple.Unpack(grants[0].Prefix); err != nil && !isQueue && i >= 0 && spaces[i].Group.Elements > 0 {
			warn(env, "the keys of %q are tuples, but the prefix %q is not; for a partition, revoke this grant and use --partition", name, grants[0].Prefix)
		}
	}
	i := slices.IndexFunc(grants, func(g client.Grant) bool { return g.Permission == client.PermissionExecute })
	if i < 0 || strings.HasPrefix(grants[i].Keyspace, api.AppMark) {
		return
	}
	g := grants[i]
	if names, err := cli.FunctionNames(ctx, db); err == nil && !strings.HasSuffix(g.Function, "*") && !slices.Contains(names, g.Function) {
		warn(env, "function %q does not exist yet; the grant applies when it does", g.Function)
	}
	if g.Argument != nil && !json.Valid(g.Argument) {
		warn(env, "--arg is not JSON, so it allows only calls with exactly these bytes")
	}
	if g.Exact {
		return
	}
	if u, err := findUser(ctx, db, user); err == nil && !slices.ContainsFunc(u.Grants, func(r client.Grant) bool { return reads(r, g) }) {
		warn(env, "%q may not read these records, but may run %q on any part of them, even on one record; --exact prevents that", user, g.Function)
	}
}

// reads reports whether r allows reading all keys of g.
func reads(r, g client.Grant) bool {
	return (r.Permission == client.PermissionRead || r.Permission == client.PermissionAdmin) &&
		namepattern.Match(r.Keyspace, g.Keyspace) && bytes.HasPrefix(g.Prefix, r.Prefix)
}

func grantsText(grants []client.Grant) string {
	return strings.Join(lists.Map(grants, client.Grant.String), " and ")
}

// grantJSON is a grant in --output json. Bytes that are not UTF-8 are in the fields that end in _hex.
type grantJSON struct {
	Permission  client.Permission `json:"permission"`
	Keyspace    string            `json:"keyspace"`
	Prefix      string            `json:"prefix,omitempty"`
	PrefixHex   string            `json:"prefix_hex,omitempty"`
	Function    string            `json:"function,omitempty"`
	Exact       bool              `json:"exact,omitempty"`
	Unconfined  bool              `json:"unconfined,omitempty"`
	Argument    *string           `json:"argument,omitempty"`
	ArgumentHex string            `json:"argument_hex,omitempty"`
	Command     string            `json:"command"` // that gives the grant
}

func toGrantJSON(g client.Grant, user string) grantJSON {
	out := grantJSON{Permission: g.Permission, Keyspace: g.Keyspace, Function: g.Function, Exact: g.Exact, Command: g.Command(user)}
	out.Unconfined = g.Unconfined
	if utf8.Valid(g.Prefix) {
		out.Prefix = string(g.Prefix)
	} else {
		out.PrefixHex = hex.EncodeToString(g.Prefix)
	}
	if !utf8.Valid(g.Argument) {
		out.ArgumentHex = hex.EncodeToString(g.Argument)
	} else if g.Argument != nil {
		out.Argument = new(string(g.Argument))
	}
	return out
}
