// Package authcmd implements the commands that manage access: auth, user, token, grant and revoke.
package authcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/base/lists"
)

// AuthCommand returns "locus auth".
func AuthCommand(env *cli.Env) *cobra.Command {
	return cli.CommandGroup("auth", "Enable or disable permissions, and show who you are",
		"  locus auth enable --admin root\n  locus auth whoami", enable(env), disable(env), status(env), whoami(env))
}

func enable(env *cli.Env) *cobra.Command {
	var admin string
	c := &cobra.Command{
		Use: "enable", Short: "Start enforcing permissions",
		Long: "Start enforcing permissions, and make the user of --admin an administrator of the cluster. That user is created if\n" +
			"necessary. A client certificate belongs to the user whose name is its common name, and other certificates stop working,\n" +
			"so first create the users of your applications, and their grants with --prepare. Every node must be up, with TLS.\n" +
			"For 65 minutes after the first time, users still share their request IDs, so that earlier retries are recognized.",
		Example: "  locus auth enable --admin root", Args: cli.ExactArgs(0),
	}
	userFlag(env, c, &admin, "admin", "the user who administers the cluster, usually the name in your certificate")
	c.RunE = env.WithDeadline(func([]string) (cli.Action, error) {
		return func(ctx context.Context, db *client.DB) error {
			change, err := db.Auth().Enable(ctx, admin)
			if err != nil {
				return err
			}
			warnOfLockOut(ctx, env, db, admin)
			return printRevocation(env, change, "permissions are enabled; %q administers the cluster", admin)
		}, required("--admin NAME", admin)
	})
	return c
}

// warnOfLockOut asks the cluster what has become of the caller's own credentials.
func warnOfLockOut(ctx context.Context, env *cli.Env, db *client.DB, admin string) {
	const advice = "continue with a certificate of %q (see locus cert create-client), or with a node's certificate"
	me, err := db.Auth().WhoAmI(ctx)
	if errors.As(err, new(*client.AuthenticationError)) {
		warn(env, "your own certificate or token belongs to no user, and is locked out; "+advice, admin)
	} else if err == nil && me.Enabled && !slices.ContainsFunc(me.User.Grants, api.ClusterAdmin().Equal) {
		warn(env, "you are %q, who does not administer the cluster; "+advice, me.User.Name, admin)
	}
}

func disable(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "disable", Short: "Stop enforcing permissions",
		Long:    "Stop enforcing permissions. Every client certificate then has full access, and a token alone has none.\nUsers, grants and tokens are kept.",
		Example: "  locus auth disable", Args: cli.ExactArgs(0),
		RunE: env.WithDeadline(cli.Plain(func(ctx context.Context, db *client.DB) error {
			change, err := db.Auth().Disable(ctx)
			if err != nil {
				return err
			}
			return printChange(env, change, "permissions are disabled; every client certificate has full access")
		})),
	}
}

func status(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Print whether permissions are enforced",
		Example: "  locus auth status", Args: cli.ExactArgs(0),
		RunE: env.WithDeadline(cli.Plain(func(ctx context.Context, db *client.DB) error {
			me, err := db.Auth().WhoAmI(ctx) // unlike the policy, every user may ask for this
			switch {
			case err != nil:
			case env.JSON():
				err = output.JSON(env.Out, map[string]bool{"enabled": me.Enabled})
			case me.Enabled:
				_, err = fmt.Fprintln(env.Out, "permissions are enabled")
			default:
				_, err = fmt.Fprintln(env.Out, "permissions are disabled")
			}
			return err
		})),
	}
}

func whoami(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "whoami", Short: "Print your user, grants and limits",
		Example: "  locus auth whoami\n  locus auth whoami --token-file ann.token", Args: cli.ExactArgs(0),
		RunE: env.WithDeadline(cli.Plain(func(ctx context.Context, db *client.DB) error {
			me, err := db.Auth().WhoAmI(ctx)
			if err != nil {
				return err
			}
			if env.JSON() {
				return output.JSON(env.Out, struct {
					Enabled    bool   `json:"enabled"`
					Credential string `json:"credential"`
					userJSON
				}{me.Enabled, me.Credential, toUserJSON(me.User)})
			}
			if !me.Enabled {
				warn(env, "permissions are disabled, so you have full access")
			}
			return printUser(env, me.User, me.Credential)
		})),
	}
}

// changeJSON is the outcome of a change in --output json.
type changeJSON struct {
	Pending []client.StoreID `json:"pending_stores"` // that have not confirmed it
}

// printChange reports a change that the cluster has made.
func printChange(env *cli.Env, change client.AuthChange, format string, args ...any) error {
	warnOfPending(env, change)
	return env.PrintResult(changeJSON{change.Pending}, format+"\n", args...)
}

// printRevocation reports a change that takes access away. It fails if the access may still work through some node.
func printRevocation(env *cli.Env, change client.AuthChange, format string, args ...any) error {
	if err := env.PrintResult(changeJSON{change.Pending}, format+"\n", args...); err != nil || len(change.Pending) == 0 {
		return err
	}
	return fmt.Errorf("%s; if such a node is running, stop it to end the access", describePending(change))
}

func warnOfPending(env *cli.Env, change client.AuthChange) {
	if len(change.Pending) > 0 {
		warn(env, "%s", describePending(change))
	}
}

func describePending(change client.AuthChange) string {
	stores := lists.Map(change.Pending, func(id client.StoreID) string { return fmt.Sprintf("s%d", uint64(id)) })
	return fmt.Sprintf("the change is stored, but pending on %s: a node applies the permissions that it knew until it reaches the placement driver",
		strings.Join(stores, ", "))
}

func warn(env *cli.Env, format string, args ...any) {
	fmt.Fprintf(env.Err, "warning: "+format+"\n", args...)
}

// prepareFlag adds --prepare to a command, and returns the function that gives it its methods.
func prepareFlag(c *cobra.Command) func(*client.DB) client.Auth {
	prepare := c.Flags().Bool("prepare", false, `allow the change while permissions are off, to prepare "locus auth enable"`)
	return func(db *client.DB) client.Auth {
		if *prepare {
			return db.Auth().Preparing()
		}
		return db.Auth()
	}
}

func required(flag, value string) error {
	if value == "" {
		return fmt.Errorf("%s is required", flag)
	}
	return nil
}

// userFlag adds a flag whose value is a user.
func userFlag(env *cli.Env, c *cobra.Command, value *string, name, usage string) {
	c.Flags().StringVar(value, name, "", usage)
	_ = c.RegisterFlagCompletionFunc(name, env.CompleteNames(userNames)) // the flag exists
}

func userNames(ctx context.Context, db *client.DB) (names []string, err error) {
	p, err := db.Auth().Policy(ctx)
	for _, u := range p.Users {
		names = append(names, u.Name)
	}
	return names, err
}
