package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/text/spelling"
)

// UnknownCommand returns the error for an unknown command, with the one that was probably meant.
func UnknownCommand(cmd *cobra.Command, typed string) error {
	var names []string
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			names = append(names, c.Name())
		}
	}
	near := Nearest(typed, names)
	if i := slices.IndexFunc(Synonyms[typed], func(name string) bool { return slices.Contains(names, name) }); i >= 0 {
		near = Synonyms[typed][i]
	}
	text := fmt.Sprintf("unknown command %q for %q", typed, cmd.CommandPath())
	if near != "" {
		return fmt.Errorf("%s; did you mean %q?", text, near)
	}
	return fmt.Errorf("%s (see %s --help)", text, cmd.CommandPath())
}

// Synonyms maps names that other stores and shells use to commands. The first one that exists is suggested.
var Synonyms = map[string][]string{
	"add": {"create", "put"}, "del": {"delete", "drop", "remove"}, "delete": {"drop", "remove"}, "describe": {"show", "keyspace"}, "dump": {"export"},
	"func": {"fn"}, "function": {"fn"}, "functions": {"fn"}, "invoke": {"call"}, "keys": {"scan"}, "load": {"import"}, "ls": {"list", "scan"},
	"members": {"node"}, "new": {"create"}, "remove": {"delete", "drop"}, "rm": {"delete", "drop", "remove"}, "serve": {"start"}, "server": {"start"},
	"set": {"put"}, "sql": {"query"}, "tables": {"table"}, "write": {"put"},
	"changefeed": {"watch"}, "changes": {"watch"}, "subscribe": {"watch"}, "tail": {"watch"}, "webhook": {"sink"},
	"batch": {"txn"}, "begin": {"txn"}, "multi": {"txn"}, "transaction": {"txn"},
	"cordon": {"drain"}, "uncordon": {"recommission"}, "undrain": {"recommission"},
}

// FlagError adds to an error about a flag what to do about it.
func FlagError(cmd *cobra.Command, err error) error {
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		if letters := unknown.GetSpecifiedShortnames(); letters != "" {
			return fmt.Errorf("%s: %w (%s)", cmd.CommandPath(), err, DashAdvice)
		}
		var names []string
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden {
				names = append(names, f.Name)
			}
		})
		if near := Nearest(unknown.GetSpecifiedName(), names); near != "" {
			return fmt.Errorf("%s: %w; did you mean --%s?", cmd.CommandPath(), err, near)
		}
	}
	return fmt.Errorf("%s: %w (see %s --help)", cmd.CommandPath(), err, cmd.CommandPath())
}

// suggestTime bounds the requests that look for a similar name.
const suggestTime = time.Second

// suggestName adds the most similar existing name to an error about an unknown keyspace or function.
func (env *Env) suggestName(ctx context.Context, db *client.DB, err error) error {
	var (
		keyspace *client.KeyspaceNotFoundError
		function *client.FunctionNotFoundError
		name     string
		names    []string
	)
	ctx, cancel := env.WithHintTimeout(ctx, suggestTime)
	defer cancel()
	switch {
	case errors.As(err, &keyspace):
		name = keyspace.Name
		names, _ = KeyspaceNames(ctx, db) // if this fails, nothing is suggested
	case errors.As(err, &function):
		name = function.Name
		names, _ = FunctionNames(ctx, db)
	}
	if near := Nearest(name, names); near != "" {
		return fmt.Errorf("%w; did you mean %q?", err, near)
	}
	return err
}

func KeyspaceNames(ctx context.Context, db *client.DB) (names []string, err error) {
	spaces, err := db.Keyspaces(ctx)
	for _, k := range spaces {
		names = append(names, k.Name)
	}
	return names, err
}

func FunctionNames(ctx context.Context, db *client.DB) (names []string, err error) {
	functions, err := db.Functions(ctx)
	for _, f := range functions {
		names = append(names, f.Name)
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

// Nearest returns the name that is most similar to a mistyped one. It is "" if none is similar, or if the name itself
// exists.
func Nearest(typed string, names []string) string {
	type candidate struct {
		name string
		far  int
	}
	var near []candidate
	for _, name := range names {
		if name == typed {
			return ""
		}
		far := spelling.Distance(strings.ToLower(typed), strings.ToLower(name))
		if typed != "" && far <= max(1, len(typed)/3) && far < len(name) {
			near = append(near, candidate{name, far})
		}
	}
	if len(near) == 0 {
		return ""
	}
	return slices.MinFunc(near, func(a, b candidate) int { return cmp.Or(a.far-b.far, strings.Compare(a.name, b.name)) }).name
}
