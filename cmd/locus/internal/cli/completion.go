package cli

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/files/importer"
)

// CompletionTime is how long Tab waits for an answer of the cluster.
const CompletionTime = time.Second

// CompletionLimit bounds the number of keys that are offered.
const CompletionLimit = 100

// flagChoices lists the values of flags that accept only a few.
var flagChoices = map[string][]string{
	"consistency": {LevelLinearizable, LevelSnapshot, LevelStale + "=", LevelEventual},
	"format":      {string(importer.CSV), string(importer.JSON), string(importer.Lines)},
	"lang":        {"go", "rust", "c"},
	"log-level":   {"debug", "info", "warn", "error"},
	"log-format":  {"text", "json"},
	"output":      {"text", "json", "csv"},
	"merge":       {"off", "on", "all"},
	"partition":   {"range", "hash"},
	"quotes":      {"yes", "no"},
}

// flagFiles lists the flags whose values are files or directories. The user's shell completes these by itself.
var flagFiles = []string{
	"audit-log", "data", "file", "header-file", "key-file", "position", "receiver-ca", "resume", "tls-ca", "tls-cert", "tls-key", "token-file",
}

// completions registers completion functions for a command and all commands below it. Arguments are completed by the
// words of the command's use line: KEY stands for a key, NAME for a function or a keyspace, FROM and TO for keyspaces,
// FILE for a file, REPO and ID for a repository and one of its backups. Functions that a command has registered itself are
// kept.
func (env *Env) completions(c *cobra.Command) {
	if c.ValidArgsFunction == nil && !c.HasSubCommands() {
		c.ValidArgsFunction = env.arguments
	}
	for _, flags := range []*pflag.FlagSet{c.Flags(), c.PersistentFlags()} {
		flags.VisitAll(func(f *pflag.Flag) {
			if slices.Contains(flagFiles, f.Name) {
				return
			}
			complete := cobra.FixedCompletions(flagChoices[f.Name], cobra.ShellCompDirectiveNoFileComp)
			switch f.Name {
			case "keyspace":
				complete = env.CompleteNames(KeyspaceNames)
			case "prefix", "start", "end", "after", "key":
				complete = env.someKeys
			}
			_ = c.RegisterFlagCompletionFunc(f.Name, complete) // fails if the command has registered its own
		})
	}
	for _, sub := range c.Commands() {
		env.completions(sub)
	}
}

// arguments completes an argument by the word that stands for it in the use line.
func (env *Env) arguments(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	words := strings.Fields(cmd.Use)[1:]
	if len(words) == 0 || len(args) >= len(words) && !strings.HasSuffix(words[len(words)-1], "...") {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	word := strings.Trim(words[min(len(args), len(words)-1)], "[].")
	switch {
	case strings.HasPrefix(word, "FILE.wasm"), cmd.Name() == "register":
		return []cobra.Completion{"wasm"}, cobra.ShellCompDirectiveFilterFileExt
	case strings.HasPrefix(word, "FILE"), strings.HasPrefix(word, "DIR"):
		return nil, cobra.ShellCompDirectiveDefault
	case word == "REPO":
		return nil, cobra.ShellCompDirectiveFilterDirs
	case word == "ID":
		return env.BackupIDs(cmd, args, typed)
	case word == "KEY":
		return env.someKeys(cmd, args, typed)
	case word == "FROM", word == "TO":
		return env.CompleteNames(KeyspaceNames)(cmd, args, typed)
	case strings.HasPrefix(word, "NAME") && cmd.Name() != "create" && cmd.Name() != "new" && cmd.Parent().Name() != "sink":
		if cmd.Parent().Name() == "keyspace" {
			return env.CompleteNames(KeyspaceNames)(cmd, args, typed)
		}
		return env.CompleteNames(FunctionNames)(cmd, args, typed)
	}
	return nil, cobra.ShellCompDirectiveNoFileComp
}

// CompleteNames completes with the names that list returns.
func (env *Env) CompleteNames(list func(context.Context, *client.DB) ([]string, error)) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		var out []string
		env.ask(cmd, func(ctx context.Context, db *client.DB) (err error) {
			out, err = list(ctx, db)
			return err
		})
		return slices.DeleteFunc(out, func(name string) bool { return !strings.HasPrefix(name, typed) }), cobra.ShellCompDirectiveNoFileComp
	}
}

// someKeys completes with keys of --keyspace. Keys that can't be written on a command line as they are are left out.
func (env *Env) someKeys(cmd *cobra.Command, _ []string, typed string) (out []cobra.Completion, _ cobra.ShellCompDirective) {
	env.ask(cmd, func(ctx context.Context, db *client.DB) error {
		ks := db.Keyspace(env.Keyspace)
		prefix, err := env.Keys().Parse(typed[:len(typed)&^hexHalf(env.Hex)])
		if err != nil {
			return err
		}
		for item, err := range ks.Scan(ctx, ks.Prefix(prefix), client.KeysOnly(), client.Limit(CompletionLimit)) {
			if err != nil {
				return err
			}
			if text := env.Keys().Text(item.Key); strings.HasPrefix(text, typed) && (env.Hex || text == string(item.Key)) {
				out = append(out, text)
			}
		}
		return nil
	})
	return out, cobra.ShellCompDirectiveNoFileComp
}

// hexHalf is a mask for the length of a prefix in hexadecimal: it drops an odd last digit, which is half a byte.
func hexHalf(hex bool) int {
	if hex {
		return 1
	}
	return 0
}

// ask runs f against the cluster if that answers within CompletionTime. An error goes to the error stream, which the
// completion scripts and the shell discard, so it shows only if the completion is run by hand.
func (env *Env) ask(cmd *cobra.Command, f func(ctx context.Context, db *client.DB) error) {
	env.environment(cmd)
	ctx, cancel := env.WithHintTimeout(cmd.Context(), CompletionTime)
	defer cancel()
	db, done, err := env.client(ctx)
	if err == nil {
		err = errors.Join(f(ctx, db), done())
	}
	if err != nil {
		cmd.PrintErrln("completion failed:", err)
	}
}

// BackupIDs completes with the backups of the repository that is the first argument.
func (env *Env) BackupIDs(cmd *cobra.Command, args []string, typed string) (out []cobra.Completion, _ cobra.ShellCompDirective) {
	ctx, cancel := env.WithHintTimeout(cmd.Context(), CompletionTime)
	defer cancel()
	if len(args) > 0 {
		if repo, err := backup.Open(args[0], backup.Options{}); err == nil {
			out, _ = repo.IDs(ctx)
		}
	}
	return slices.DeleteFunc(out, func(id string) bool { return !strings.HasPrefix(id, typed) }), cobra.ShellCompDirectiveNoFileComp
}

// The consistency levels, as users write them.
const (
	LevelLinearizable = "linearizable"
	LevelSnapshot     = "snapshot"
	LevelStale        = "stale"
	LevelEventual     = "eventual"
)
