// Package commands assembles the command tree of locus. Each package below it has one family of commands, with their
// flags, help and output, and keeps below itself the packages that only this family needs. Code that several families
// share belongs in cli, files, build or terminal.
package commands

import (
	"context"
	"os"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/activitycmd"
	"github.com/locuskv/locus/cmd/locus/internal/commands/admincmd"
	"github.com/locuskv/locus/cmd/locus/internal/commands/authcmd"
	"github.com/locuskv/locus/cmd/locus/internal/commands/backupcmd"
	"github.com/locuskv/locus/cmd/locus/internal/commands/benchcmd"
	"github.com/locuskv/locus/cmd/locus/internal/commands/fncmd"
	"github.com/locuskv/locus/cmd/locus/internal/commands/importcmd"
	"github.com/locuskv/locus/cmd/locus/internal/commands/jobcmd"
	"github.com/locuskv/locus/cmd/locus/internal/commands/kvcmd"
	"github.com/locuskv/locus/cmd/locus/internal/commands/lockcmd"
	"github.com/locuskv/locus/cmd/locus/internal/commands/querycmd"
	"github.com/locuskv/locus/cmd/locus/internal/commands/queuecmd"
	"github.com/locuskv/locus/cmd/locus/internal/commands/shell"
	"github.com/locuskv/locus/cmd/locus/internal/commands/startcmd"
	"github.com/locuskv/locus/cmd/locus/internal/commands/tablecmd"
)

// Main executes the command line of this process and exits. releaseVersion is empty unless the binary is a release.
func Main(releaseVersion string) {
	release = releaseVersion
	streams := cli.Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Getenv: os.Getenv}
	cli.Exit(Run(context.Background(), os.Args[1:], streams))
}

// Run executes one command line and returns its exit status. A failure prints one line on the error stream.
func Run(ctx context.Context, args []string, streams cli.Streams) int {
	env := &cli.Env{Streams: streams}
	return env.Execute(ctx, NewRoot(env), args)
}

// NewRoot returns the command tree, in the groups that "locus --help" shows.
func NewRoot(env *cli.Env) *cobra.Command {
	root := &cobra.Command{
		Use:     "locus",
		Short:   "A distributed ordered key-value store that runs functions where the data lives",
		Version: version().line(),
	}
	root.SetVersionTemplate("locus {{.Version}}\n")
	env.Version = version().Version

	group := func(title string, commands ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title})
		for _, c := range commands {
			c.GroupID = title
		}
		root.AddCommand(commands...)
	}

	group("Apps", fncmd.DeployCommand(env), fncmd.AppCommand(env), fncmd.FunctionCommand(env))
	group("Keys",
		kvcmd.GetCommand(env), kvcmd.PutCommand(env), kvcmd.DeleteCommand(env), kvcmd.ScanCommand(env),
		kvcmd.TxnCommand(env), jobcmd.ExpireCommand(env), admincmd.KeyspaceCommand(env))
	group("Other data",
		tablecmd.Command(env, importcmd.TableCommand(env)), querycmd.QueryCommand(env), queuecmd.Command(env),
		lockcmd.Command(env), lockcmd.LocksCommand(env), importcmd.ImportCommand(env), importcmd.ExportCommand(env))
	group("Events, jobs",
		jobcmd.WatchCommand(env), jobcmd.SinkCommand(env), jobcmd.TriggerCommand(env),
		jobcmd.ScheduleCommand(env), jobcmd.WindowCommand(env), jobcmd.JobCommand(env), jobcmd.TaskCommand(env))
	group("Cluster",
		startcmd.StartCommand(env), startcmd.InitCommand(env), admincmd.StatusCommand(env), activitycmd.Command(env),
		admincmd.NodeCommand(env), admincmd.RangeCommand(env), admincmd.PlacementCommand(env),
		admincmd.UpgradeCommand(env))
	group("Backup",
		backupcmd.BackupCommand(env), backupcmd.RestoreCommand(env), backupcmd.RewindCommand(env),
		admincmd.RecoverCommand(env), admincmd.RetentionCommand(env), admincmd.EraseCommand(env))
	group("Security",
		startcmd.CertCommand(env), authcmd.AuthCommand(env), authcmd.UserCommand(env), authcmd.TokenCommand(env),
		authcmd.GrantCommand(env), authcmd.RevokeCommand(env))
	group("Tools",
		startcmd.DemoCommand(env), shell.Command(env, NewRoot), benchcmd.BenchCommand(env), benchcmd.CheckCommand(env),
		benchcmd.SimCommand(env), versionCommand(env))

	addHelp(env.Bind(root))
	return root
}
