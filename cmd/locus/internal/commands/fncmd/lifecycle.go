package fncmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/jobcmd"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/internal/base/lists"
)

// toFunctionJSON returns a version of a function for --output json, which has its time in whole seconds.
func toFunctionJSON(f client.FunctionInfo) inventory.Function {
	f.Registered = f.Registered.Truncate(time.Second)
	return inventory.FunctionOf(f)
}

// functionVersions returns the versions of a registered function, for warnings: if they can't be read, there are none.
func functionVersions(ctx context.Context, db *client.DB, name string) []client.FunctionInfo {
	all, _ := db.Functions(ctx)
	return versionsOf(all, name)
}

func versionsOf(all []client.FunctionInfo, name string) []client.FunctionInfo {
	return slices.DeleteFunc(slices.Clone(all), func(f client.FunctionInfo) bool { return f.Name != name || f.Version == 0 })
}

// activeVersion returns the active one of a function's versions, or the zero value.
func activeVersion(versions []client.FunctionInfo) client.FunctionInfo {
	if i := slices.IndexFunc(versions, func(f client.FunctionInfo) bool { return f.Active }); i >= 0 {
		return versions[i]
	}
	return client.FunctionInfo{}
}

// warnOfKind warns if the version that is active now has another kind or codec than the one that was: callers name no
// version, and a call that fits one kind can fail for another.
func warnOfKind(env *cli.Env, was, now client.FunctionInfo) {
	before, after := was.Kind, now.Kind
	if was.Codec != now.Codec && was.Codec != "" && now.Codec != "" {
		before, after = before+" with codec "+was.Codec, after+" with codec "+now.Codec
	}
	if was.Version != 0 && now.Version != 0 && before != after {
		fmt.Fprintf(env.Err, "warning: function %q was %s and is %s, so calls of it can fail; \"locus fn rollback %s\" activates version %d again\n",
			now.Name, before, after, now.Name, was.Version)
	}
}

func functionList(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "list", Short: "List the functions of the cluster", Example: "  locus fn list", Args: cli.ExactArgs(0),
	}
	c.RunE = env.WithDeadline(cli.Plain(func(ctx context.Context, db *client.DB) error {
		functions, err := db.Functions(ctx)
		if err != nil {
			return err
		}
		if env.JSON() {
			return output.JSON(env.Out, lists.Map(functions, toFunctionJSON))
		}
		t := output.NewTable("name", ">version", "active", "kind", "runtime", ">size", "hash")
		for _, f := range functions {
			row := []string{f.Name, "-", strconv.FormatBool(f.Active), f.Kind, f.Runtime, "-", "-"}
			if f.Version > 0 {
				row[1] = strconv.FormatUint(uint64(f.Version), 10)
			}
			if f.Hash != "" {
				row[5], row[6] = output.Bytes(f.Size), f.Hash[:min(12, len(f.Hash))]
			}
			t.Row(row...)
		}
		return t.Write(env.Out, "")
	}))
	return c
}

// nodeFunctionJSON says which versions of a function a node has ready, in --output json.
type nodeFunctionJSON struct {
	Store    uint64   `json:"store"`
	Native   bool     `json:"native"`
	Compiled []uint32 `json:"compiled_versions"`
	Silent   bool     `json:"silent"`
}

func functionDescribe(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "describe NAME", Short: "Print the versions of a function, and which nodes have them ready",
		Example: "  locus fn describe flights-delays\n  locus fn describe flights-delays --output json", Args: cli.ExactArgs(1),
	}
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		return func(ctx context.Context, db *client.DB) error {
			d, err := db.DescribeFunction(ctx, args[0])
			if err != nil {
				return err
			}
			if env.JSON() {
				nodes := make([]nodeFunctionJSON, 0, len(d.Nodes))
				for _, n := range d.Nodes {
					nodes = append(nodes, nodeFunctionJSON{uint64(n.Store), n.Native, append([]uint32{}, n.Compiled...), n.Silent})
				}
				return output.JSON(env.Out, struct {
					Name     string               `json:"name"`
					Versions []inventory.Function `json:"versions"`
					Nodes    []nodeFunctionJSON   `json:"nodes"`
				}{args[0], lists.Map(d.Versions, toFunctionJSON), nodes})
			}
			return printFunction(env, d)
		}, nil
	})
	return c
}

func printFunction(env *cli.Env, d client.FunctionDetails) error {
	t := output.NewTable(">version", "state", "kind", "codec", "runtime", ">size", "registered", "hash")
	for _, f := range d.Versions {
		row := []string{strconv.FormatUint(uint64(f.Version), 10), "", f.Kind, f.Codec, f.Runtime, output.Bytes(f.Size), "-", f.Hash}
		switch {
		case f.Version == 0:
			row[0] = "-"
			row[1] = "active"
			row[5] = "-"
			row[7] = "-"
		case f.Active:
			row[1] = "active"
		case f.Previous:
			row[1] = "previous"
		}
		if !f.Registered.IsZero() {
			row[6] = f.Registered.UTC().Format(time.RFC3339)
		}
		t.Row(row...)
	}
	if err := t.Write(env.Out, ""); err != nil {
		return err
	}
	for _, n := range d.Nodes {
		if _, err := fmt.Fprintf(env.Out, "node s%d: %s\n", n.Store, readyText(n)); err != nil {
			return err
		}
	}
	return nil
}

// readyText describes which versions of a function a node has ready.
func readyText(n client.FunctionNode) string {
	switch {
	case n.Silent:
		return "did not answer"
	case n.Native:
		return "native"
	case len(n.Compiled) == 0:
		return "nothing compiled yet"
	}
	versions := lists.Map(n.Compiled, func(v uint32) string { return strconv.FormatUint(uint64(v), 10) })
	return "version " + strings.Join(versions, ", ") + " compiled"
}

// activationJSON is a change of the active version, in --output json.
type activationJSON struct {
	Name   string `json:"name"`
	Active uint32 `json:"active"`
	Before uint32 `json:"before"` // 0: there was none
}

// reportActivation prints a change of the active version, and names the jobs that do not follow it.
func reportActivation(ctx context.Context, env *cli.Env, db *client.DB, a activationJSON) error {
	noteJobs(ctx, env, db, []client.FunctionInfo{{Name: a.Name, Version: a.Active}})
	instead := ""
	switch a.Before {
	case 0, a.Active:
	default:
		instead = fmt.Sprintf(" instead of %d", a.Before)
	}
	return env.PrintResult(a, "version %d of %s is active%s\n", a.Active, a.Name, instead)
}

func functionActivate(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "activate NAME VERSION", Short: "Make a version the active one, which calls run by default",
		Long: "Make a version of a function, newer or older, the active one: the version that runs if a call names none. When the command\n" +
			"returns, every new call runs it, on every node. Calls and runs that began earlier keep their version.",
		Example: "  locus fn activate flights-delays 2", Args: cli.ExactArgs(2),
	}
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		version, err := cli.ParseVersion(args[1])
		return func(ctx context.Context, db *client.DB) error {
			versions := functionVersions(ctx, db, args[0])
			before, err := db.ActivateFunction(ctx, args[0], version)
			if err != nil {
				return err
			}
			if i := slices.IndexFunc(versions, func(f client.FunctionInfo) bool { return f.Version == version }); i >= 0 {
				warnOfKind(env, activeVersion(versions), versions[i])
			}
			return reportActivation(ctx, env, db, activationJSON{args[0], version, before})
		}, err
	})
	return c
}

func functionRollback(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "rollback NAME", Short: "Activate the version that was active before",
		Long:    "Activate the version that was active before the current one. A second rollback undoes the first.",
		Example: "  locus fn rollback flights-delays", Args: cli.ExactArgs(1),
	}
	c.RunE = env.WithDeadline(cli.Named(func(ctx context.Context, db *client.DB, name string) error {
		now, before, err := db.RollbackFunction(ctx, name)
		if err != nil {
			return err
		}
		return reportActivation(ctx, env, db, activationJSON{name, now.Version, before})
	}))
	return c
}

func functionRemove(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "remove NAME[@VERSION]", Short: "Remove a function, or a version of it that is not active",
		Long: "Remove a function with all its versions, or one version of it that is not active. Modules that no version uses any more\n" +
			"are deleted; version numbers are not reused.",
		Example: "  locus fn remove flights-delays@1\n  locus fn remove flights-delays", Args: cli.ExactArgs(1),
	}
	dry := cli.DryRunFlag(c)
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		name, version, err := cli.NameAndVersion(args[0])
		return func(ctx context.Context, db *client.DB) (err error) {
			if *dry {
				d, err := db.DescribeFunction(ctx, name)
				if err != nil {
					return err
				}
				gone := slices.DeleteFunc(d.Versions, func(f client.FunctionInfo) bool { return version != 0 && (f.Version != version || f.Active) })
				return env.Would(fmt.Sprintf("remove %s of function %q", output.Quantity(len(gone), "version"), name))
			} else if version != 0 {
				err = db.RemoveFunctionVersion(ctx, name, version)
			} else {
				_, err = db.RemoveFunction(ctx, name)
			}
			if err != nil {
				return err
			}
			limited, cancel := env.WithHintTimeout(ctx, jobcmd.JobsWait)
			defer cancel()
			ids, _ := jobcmd.UnfinishedJobs(limited, db, func(j client.JobStatus) bool { // the function is gone, whether or not they can be named
				return j.Work == name && j.Version != 0 && (version == 0 || j.Version == version)
			})
			if len(ids) > 0 {
				env.Progress().Note("these jobs use it, and will pause at their next call: " + strings.Join(ids, ", "))
			}
			return nil
		}, err
	})
	return c
}
