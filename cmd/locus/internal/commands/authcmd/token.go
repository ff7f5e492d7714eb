package authcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/secret"
)

const defaultTTL = 30 * 24 * time.Hour

// TokenCommand returns "locus token".
func TokenCommand(env *cli.Env) *cobra.Command {
	return cli.CommandGroup("token", "Create, list and revoke the tokens of users",
		"  locus token create --user ann > ann.token\n  locus token list", tokenCreate(env), tokenList(env), tokenRevoke(env))
}

func tokenCreate(env *cli.Env) *cobra.Command {
	var user string
	c := &cobra.Command{
		Use: "create", Short: "Create a token and print it",
		Long: "Create a token, and print only its secret on standard output. The cluster keeps a hash, so it cannot be shown again.\n" +
			"Clients present it with --token-file, LOCUS_TOKEN_FILE or LOCUS_TOKEN, and need --tls-ca but no certificate.",
		Example: "  locus token create --user ann > ann.token\n  locus token create --user ci --ttl 1h\n  locus token create --user ops --monitor",
		Args:    cli.ExactArgs(0),
	}
	userFlag(env, c, &user, "user", "the user whom the token identifies")
	ttl := c.Flags().Duration("ttl", defaultTTL, "time until the token expires, such as 12h or 90d; 0: never")
	monitor := c.Flags().Bool("monitor", false, "the token can only monitor: it reads no records or logs, and changes nothing")
	c.RunE = env.WithDeadline(func([]string) (cli.Action, error) {
		if *ttl < 0 {
			return nil, fmt.Errorf("--ttl %s is negative", *ttl)
		}
		return func(ctx context.Context, db *client.DB) error {
			create := db.Auth().CreateToken
			if *monitor {
				create = db.Auth().CreateMonitorToken
			}
			t, err := create(ctx, user, *ttl)
			if err != nil {
				return err
			}
			if *monitor {
				warnUnlessMonitors(ctx, env, db, user)
			}
			warnOfPending(env, t.AuthChange)
			if me, err := db.Auth().WhoAmI(ctx); err == nil && !me.Enabled {
				warn(env, "the token works only after locus auth enable")
			}
			if env.JSON() {
				return output.JSON(env.Out, struct {
					Secret string `json:"token"`
					tokenJSON
					changeJSON
				}{t.Secret, toTokenJSON(t.TokenInfo, user), changeJSON{append([]client.StoreID{}, t.Pending...)}})
			}
			fmt.Fprintf(env.Err, "created token %s for %q; it expires %s\n", t.ID, user, expiryText(t.TokenInfo)+purposeText(t.TokenInfo))
			return env.Println(t.Secret)
		}, required("--user NAME", user)
	})
	return c
}

// warnUnlessMonitors warns if a token for monitoring would show no more than any user sees.
func warnUnlessMonitors(ctx context.Context, env *cli.Env, db *client.DB, user string) {
	monitors := func(g client.Grant) bool {
		return g.Permission == client.PermissionMonitor || g.Equal(api.ClusterAdmin())
	}
	if u, err := findUser(ctx, db, user); err == nil && !slices.ContainsFunc(u.Grants, monitors) {
		warn(env, "the token shows only what every user may see, until you run: %s", api.MonitorGrant("").Command(user))
	}
}

func tokenList(env *cli.Env) *cobra.Command {
	var user string
	c := &cobra.Command{
		Use: "list", Short: "List the tokens that have not expired, without their secrets",
		Example: "  locus token list\n  locus token list --user ann", Args: cli.ExactArgs(0),
	}
	userFlag(env, c, &user, "user", "list only the tokens of this user")
	c.RunE = env.WithDeadline(cli.Plain(func(ctx context.Context, db *client.DB) error {
		users, err := chosenUsers(ctx, db, user)
		if err != nil {
			return err
		}
		list, table := []tokenJSON{}, output.NewTable("ID", "USER", "CREATED", "EXPIRES")
		for _, u := range users {
			for _, t := range u.Tokens {
				list = append(list, toTokenJSON(t, u.Name))
				table.Row(t.ID, u.Name, timeText(t.Created), expiryText(t)+purposeText(t))
			}
		}
		if env.JSON() {
			return output.JSON(env.Out, list)
		}
		return table.Write(env.Out, "")
	}))
	return c
}

// chosenUsers returns the user with a name, or all users if that is empty.
func chosenUsers(ctx context.Context, db *client.DB, name string) ([]client.User, error) {
	if name != "" {
		u, err := findUser(ctx, db, name)
		return []client.User{u}, err
	}
	p, err := db.Auth().Policy(ctx)
	return p.Users, err
}

func tokenRevoke(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "revoke ID", Short: "Revoke a token, and end the connections that use it",
		Example: "  locus token revoke 3f9a1c0e5b7d2468", Args: cli.ExactArgs(1),
		ValidArgsFunction: env.CompleteNames(tokenIDs),
		RunE: env.WithDeadline(func(args []string) (cli.Action, error) {
			if secret.In(args[0]) {
				return nil, errors.New("a token is revoked by its id, which locus token list shows, or locus auth whoami with the token")
			}
			return func(ctx context.Context, db *client.DB) error {
				change, err := db.Auth().RevokeToken(ctx, args[0])
				if err != nil {
					return err
				}
				return printRevocation(env, change, "revoked token %s", args[0])
			}, nil
		}),
	}
}

func tokenIDs(ctx context.Context, db *client.DB) (ids []string, err error) {
	p, err := db.Auth().Policy(ctx)
	for _, u := range p.Users {
		for _, t := range u.Tokens {
			ids = append(ids, t.ID)
		}
	}
	return ids, err
}

// tokenJSON is a token in --output json.
type tokenJSON struct {
	ID      string `json:"id"`
	User    string `json:"user"`
	Created string `json:"created"`
	Expires string `json:"expires,omitempty"` // absent: never
	Monitor bool   `json:"monitor,omitempty"`
}

func toTokenJSON(t client.TokenInfo, user string) tokenJSON {
	out := tokenJSON{ID: t.ID, User: user, Created: timeText(t.Created), Monitor: t.Monitor}
	if !t.Expires.IsZero() {
		out.Expires = timeText(t.Expires)
	}
	return out
}

func expiryText(t client.TokenInfo) string {
	if t.Expires.IsZero() {
		return "never"
	}
	return timeText(t.Expires)
}

func purposeText(t client.TokenInfo) string {
	if t.Monitor {
		return " (only for monitoring)"
	}
	return ""
}

func timeText(t time.Time) string { return t.UTC().Format(time.RFC3339) }
