package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// previewKeys is how many keys a preview lists.
const previewKeys = 5

// Removal describes the records that a command is about to remove.
type Removal struct {
	Action   string // "delete", "expire" or "drop"
	Keyspace string
	Span     client.Span
	Where    string // selects among the records of Span; empty selects all
}

// Describe returns what a command would remove, or the error that it would fail with.
type Describe func(ctx context.Context, db *client.DB, args []string) (Removal, error)

// Guard adds --dry-run to a command that removes many records, and returns run(p) behind that safeguard. A dry run only
// prints a preview. In the interactive shell, the command prints the preview and asks before it proceeds; the time
// until the user answers does not count toward --timeout. Everywhere else it runs at once.
func (env *Env) Guard(c *cobra.Command, describe Describe, run func(Prepare) RunE, p Prepare) RunE {
	dry := c.Flags().Bool("dry-run", false, "show how many records would be removed and their first keys; change nothing")
	preview := env.WithChosenDeadline(func(args []string) (Action, error) {
		_, err := p(args) // reject wrong arguments before asking
		return func(ctx context.Context, db *client.DB) error {
			r, err := describe(ctx, db, args)
			if err != nil {
				return err
			}
			return env.preview(ctx, db, r, *dry)
		}, err
	})
	return func(cmd *cobra.Command, args []string) error {
		if *dry || env.Confirm != nil {
			if err := preview(cmd, args); err != nil || *dry {
				return err
			}
			if !env.Confirm(cmd.Context()) {
				return errors.New("canceled; nothing was changed")
			}
		}
		return run(p)(cmd, args)
	}
}

// DryRunFlag adds --dry-run to a command whose effect is not a Removal. In a dry run, the command calls Would instead of acting.
func DryRunFlag(c *cobra.Command) *bool {
	return c.Flags().Bool("dry-run", false, "show what the command would do; change nothing")
}

// IsDryRun reports whether the command line has --dry-run.
func IsDryRun(c *cobra.Command) bool {
	dry, _ := c.Flags().GetBool("dry-run") // false if the command has no such flag
	return dry
}

// Would prints the steps of a dry run, each of which continues the word "would".
func (env *Env) Would(steps ...string) error {
	text := "would change nothing"
	if len(steps) > 0 {
		text = "would " + strings.Join(steps, "\nwould ")
	}
	return env.PrintResult(map[string][]string{"steps": append([]string{}, steps...)}, "%s\n", text)
}

// preview prints the number of records of a removal and their first keys. That is the result of a dry run. Before a
// question it goes to standard error, so that the user sees it even if the output is redirected.
func (env *Env) preview(ctx context.Context, db *client.DB, r Removal, dry bool) error {
	count, err := db.Query(ctx, r.Span, client.Query{Where: r.Where})
	if !dry && errors.As(err, new(*client.DeniedError)) { // a user may be allowed to delete records but not to read them
		_, err = fmt.Fprintf(env.Err, "would %s records in keyspace %q; a preview needs the permission to read them\n", r.Action, r.Keyspace)
		return err
	}
	if err != nil {
		return err
	}
	records := output.Quantity(count.Matched, "record")
	text := fmt.Sprintf("would %s %s in keyspace %q\n", r.Action, records, r.Keyspace)
	if r.Action == "drop" {
		text = fmt.Sprintf("would drop keyspace %q with %s\n", r.Keyspace, records)
	}
	keys := []string{}
	query := client.Query{Where: r.Where, Select: []string{"key"}}
	for row, err := range db.Select(ctx, r.Span, query, client.KeyOrder()) {
		if err != nil {
			return err
		}
		if len(keys) == previewKeys {
			text += "  ...\n"
			break
		}
		key := env.Keys().Text(fmt.Appendf(nil, "%s", row[0])) // a string, or bytes that are not UTF-8
		keys, text = append(keys, key), text+"  "+key+"\n"
	}
	switch {
	case !dry:
		_, err = fmt.Fprint(env.Err, text)
	case env.JSON():
		err = output.JSON(env.Out, map[string]any{
			"action": r.Action, "keyspace": r.Keyspace, "records": count.Matched, "first_keys": keys,
		})
	default:
		_, err = fmt.Fprint(env.Out, text)
	}
	return err
}
