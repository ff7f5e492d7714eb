package fncmd

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

func functionSubscribe(env *cli.Env) *cobra.Command {
	var (
		flags cli.FunctionFlags
		home  string
		limit uint
	)
	c := &cobra.Command{
		Use: "subscribe NAME[@VERSION] [ARG]", Short: "Print the result of a view whenever it changes",
		Long: "Print the result of a view, and another line whenever it changes, until Ctrl-C or --limit. " +
			"The argument is as for\n\"fn call\". " +
			"If the view fails on some state of the data, a warning is printed and the subscription continues.",
		Example: "  locus fn subscribe newest 20",
		Args:    cli.NameAndArgument,
	}

	flags.Register(c)
	c.Flags().StringVar(&home, "home", "", "the home key of the view, in --keyspace")
	c.Flags().StringVar(&home, "partition", "", "instead of --home: the value of a partition")
	c.MarkFlagsMutuallyExclusive("home", "partition")
	c.Flags().UintVar(&limit, "limit", 0, "exit after this many results; 0: no limit")

	c.RunE = env.WithoutDeadline(func(args []string) (cli.Action, error) {
		// The first of these errors is returned with the action, which then does not run.
		name, nameErr := flags.Name(args[0])
		argument, argumentErr := flags.Argument(env, args[1:])
		homeKey, homeErr := parseHome(env, c, home)
		call := &locuspb.CallRequest{
			Function: name, Version: flags.Version, Argument: argument, Codec: locuspb.Codec_JSON,
		}
		if flags.Raw {
			call.Codec = locuspb.Codec_RAW
		}

		return func(ctx context.Context, db *client.DB) (printErr error) {
			target := client.Target(db)
			if home != "" {
				target = db.Keyspace(env.Keyspace).Home(homeKey)
			}

			printed := uint(0)
			request := &locuspb.SubscribeRequest{Call: call}
			err := rawclient.Of(db).Subscribe(ctx, target, request, nil, func(m *locuspb.SubscribeResponse) bool {
				if m.Error != nil {
					fmt.Fprintln(env.Err, "warning:", withLog(env, api.FromProto(m.Error)))
					return true
				}
				if flags.Raw {
					m.Result.Result = append(m.Result.Result, '\n')
				}
				printErr = printResult(env, m.Result.Result, flags.Raw)
				printed++
				return printErr == nil && printed != limit
			})
			if ctx.Err() != nil { // Ctrl-C
				return nil
			}
			return cmp.Or(err, printErr)
		}, cmp.Or(nameErr, argumentErr, homeErr)
	})
	return c
}
