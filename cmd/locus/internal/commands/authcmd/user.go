package authcmd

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
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/base/lists"
)

// UserCommand returns "locus user".
func UserCommand(env *cli.Env) *cobra.Command {
	show := userShow(env)
	remove := userRemove(env)
	limit := userLimit(env)
	for _, c := range []*cobra.Command{show, remove, limit} {
		c.ValidArgsFunction = env.CompleteNames(userNames)
	}
	return cli.CommandGroup("user", "Create, list, limit and remove users",
		"  locus user create ann\n  locus user show ann", userCreate(env), userList(env), show, remove, limit)
}

func userCreate(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "create NAME", Short: "Create a user without permissions",
		Long:    "Create a user without permissions. The user connects with a token, or with a client certificate whose common name is NAME.",
		Example: "  locus user create ann", Args: cli.ExactArgs(1),
		RunE: env.WithDeadline(cli.Named(func(ctx context.Context, db *client.DB, name string) error {
			change, err := db.Auth().CreateUser(ctx, name)
			if err != nil {
				return err
			}
			return printChange(env, change, "created user %q", name)
		})),
	}
}

func userRemove(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "remove NAME", Short: "Remove a user with its grants and tokens",
		Long:    "Remove a user with its grants and tokens, and end its connections. The user's jobs pause, and the command names them.",
		Example: "  locus user remove ann", Args: cli.ExactArgs(1),
	}
	auth := prepareFlag(c)
	c.RunE = env.WithDeadline(cli.Named(func(ctx context.Context, db *client.DB, name string) error {
		change, err := auth(db).RemoveUser(ctx, name)
		if err != nil {
			return err
		}
		warnOfJobs(ctx, env, db, name)
		return printRevocation(env, change, "removed user %q", name)
	}))
	return c
}

// warnOfJobs names the unfinished jobs of a removed user.
func warnOfJobs(ctx context.Context, env *cli.Env, db *client.DB, user string) {
	const named = 20
	jobs, err := db.ListJobs(ctx, client.JobFilter{Owner: user, Unfinished: true, Brief: true})
	ids := lists.Map(jobs[:min(len(jobs), named)], func(j client.JobStatus) string { return j.ID })
	if len(jobs) > named {
		ids = append(ids, fmt.Sprintf("and %d more", len(jobs)-named))
	}
	if err != nil {
		warn(env, `the user's jobs pause, and could not be listed: see "locus job list --owner"`)
	} else if len(ids) > 0 {
		warn(env, `these jobs of the user pause, except an app's own, and "locus job cancel ID" ends them: %s`, strings.Join(ids, ", "))
	}
}

func userList(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the users", Example: "  locus user list", Args: cli.ExactArgs(0),
		RunE: env.WithDeadline(cli.Plain(func(ctx context.Context, db *client.DB) error {
			p, err := db.Auth().Policy(ctx)
			if err != nil {
				return err
			}
			list, table := []userJSON{}, output.NewTable("USER", "GRANTS", "TOKENS", "LIMITS")
			for _, u := range p.Users {
				list = append(list, toUserJSON(u))
				table.Row(u.Name, output.Count(len(u.Grants)), output.Count(len(u.Tokens)), limitsText(u.Limits))
			}
			if env.JSON() {
				return output.JSON(env.Out, list)
			}
			return table.Write(env.Out, "")
		})),
	}
}

func userShow(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Print the grants, tokens and limits of a user", Example: "  locus user show ann", Args: cli.ExactArgs(1),
		RunE: env.WithDeadline(cli.Named(func(ctx context.Context, db *client.DB, name string) error {
			u, err := findUser(ctx, db, name)
			if err != nil {
				return err
			}
			if env.JSON() {
				return output.JSON(env.Out, toUserJSON(u))
			}
			return printUser(env, u, "")
		})),
	}
}

func userLimit(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "limit NAME", Short: "Limit the requests and the fuel of a user",
		Long: "Limit what a user may consume per second on each node. 0 removes a limit, and one that is not given stays as it is.\n" +
			"Fuel counts the instructions of WebAssembly functions, but not native functions, queries or jobs.",
		Example: "  locus user limit ann --requests 1000 --fuel 500000000\n  locus user limit ann --requests 0", Args: cli.ExactArgs(1),
	}
	requests := c.Flags().Uint64("requests", 0, "requests per second on each node; 0: no limit")
	fuel := c.Flags().Uint64("fuel", 0, "WebAssembly fuel per second on each node; 0: no limit")
	auth := prepareFlag(c)
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		if !c.Flags().Changed("requests") && !c.Flags().Changed("fuel") {
			return nil, errors.New("--requests or --fuel is required")
		}
		return func(ctx context.Context, db *client.DB) error {
			limits := client.UserLimits{RequestsPerSecond: *requests, FuelPerSecond: *fuel}
			if !c.Flags().Changed("requests") || !c.Flags().Changed("fuel") {
				u, err := findUser(ctx, db, args[0])
				if err != nil {
					return err
				}
				if c.Flags().Changed("requests") {
					limits.FuelPerSecond = u.Limits.FuelPerSecond
				} else {
					limits.RequestsPerSecond = u.Limits.RequestsPerSecond
				}
			}
			change, err := auth(db).SetLimits(ctx, args[0], limits)
			if err != nil {
				return err
			}
			return printChange(env, change, "limits of %q: %s", args[0], limitsText(limits))
		}, nil
	})
	return c
}

func findUser(ctx context.Context, db *client.DB, name string) (client.User, error) {
	p, err := db.Auth().Policy(ctx)
	if err != nil {
		return client.User{}, err
	}
	i := slices.IndexFunc(p.Users, func(u client.User) bool { return u.Name == name })
	if i < 0 {
		return client.User{}, &client.UserNotFoundError{Name: name}
	}
	return p.Users[i], nil
}

// userJSON is a user in --output json.
type userJSON struct {
	Name     string      `json:"name"`
	Grants   []grantJSON `json:"grants"`
	Tokens   []tokenJSON `json:"tokens"`
	Requests uint64      `json:"requests_per_second"` // 0: no limit
	Fuel     uint64      `json:"fuel_per_second"`
}

func toUserJSON(u client.User) userJSON {
	out := userJSON{Name: u.Name, Grants: []grantJSON{}, Tokens: []tokenJSON{}, Requests: u.Limits.RequestsPerSecond, Fuel: u.Limits.FuelPerSecond}
	for _, g := range u.Grants {
		out.Grants = append(out.Grants, toGrantJSON(g, u.Name))
	}
	for _, t := range u.Tokens {
		out.Tokens = append(out.Tokens, toTokenJSON(t, u.Name))
	}
	return out
}

func printUser(env *cli.Env, u client.User, credential string) error {
	var text strings.Builder
	line := func(name, value string) { fmt.Fprintf(&text, "%-10s %s\n", name, value) }
	line("user", cmp.Or(output.Printable([]byte(u.Name)), "none"))
	if credential != "" {
		line("credential", credential)
	}
	line("limits", limitsText(u.Limits))
	for _, g := range u.Grants {
		line("grant", g.String())
	}
	for _, t := range u.Tokens {
		line("token", t.ID+", expires "+expiryText(t)+purposeText(t))
	}
	return env.Printf("%s", text.String())
}

func limitsText(l client.UserLimits) string {
	var parts []string
	if l.RequestsPerSecond > 0 {
		parts = append(parts, output.Count(l.RequestsPerSecond)+" requests/s")
	}
	if l.FuelPerSecond > 0 {
		parts = append(parts, output.Count(l.FuelPerSecond)+" fuel/s")
	}
	return cmp.Or(strings.Join(parts, ", "), "none")
}
