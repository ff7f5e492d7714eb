package startcmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// InitCommand returns "locus init".
func InitCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "init", Short: "Create a cluster from nodes that wait with the same --join list",
		Long: `Create a cluster from nodes that were started with empty directories and the same --join list.

--addr may be any one of them. All nodes of the list must be running, and the command waits for them until --timeout.
If one of them already belongs to a cluster, the command changes nothing and succeeds, so it is safe to repeat.`,
		Example: "  locus init --addr n1.example.com:7400",
		Args:    cli.ExactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			o, err := env.ClientOptions()
			if err != nil {
				return err
			}
			return cli.Interruptible(cmd.Context(), cli.InterruptGrace, func(ctx context.Context) error {
				id, created, err := client.Init(ctx, o)
				switch {
				case err != nil:
				case env.JSON():
					err = output.JSONLine(env.Out, map[string]any{"cluster_id": id, "created": created})
				case created:
					_, err = fmt.Fprintf(env.Out, "created cluster %s\n", id)
				default:
					_, err = fmt.Fprintf(env.Out, "cluster %s is already initialized\n", id)
				}
				return err
			})
		},
	}
}
