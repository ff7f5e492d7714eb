package kvcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/base/lists"
)

// maxTxnInput bounds the text of a transaction. It leaves room for flags and comments around the most that one can write.
const maxTxnInput = 16 * client.MaxBatchBytes

// txnWrite is the write of one key in a transaction.
type txnWrite struct {
	line       int
	keyspace   string
	keys       output.Keys // how its line writes keys
	key, value []byte
	delete     bool
	opts       []client.WriteOption
	// conditional: it has any condition. ifExists: that is --if-exists, for which opts has nothing.
	conditional, ifExists bool
}

// TxnCommand returns "locus txn".
func TxnCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "txn [FILE]", Short: "Put and delete keys atomically, across keyspaces",
		Long: `Read put and delete commands from standard input or a file, one per line, and do all of them or none. The lines are written as for
"locus shell", with or without "locus" in front. They take --keyspace, --hex, --tuple, --ttl, --file and the conditions. The
--keyspace, --hex and --tuple of txn itself are their defaults.

Nothing is written before the input has ended and all lines are parsed. A condition applies to its key as it was before the
transaction. If one fails, nothing is written, the message names its line, and the status is 4.`,
		Example: "  printf '%s\\n' 'put -k users ann 7 --if-absent' 'put -k ids 7 ann' | locus txn\n  locus txn changes.txt -k users",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 {
				return fmt.Errorf("%s takes at most a file, not %d arguments: the commands are the lines of standard input", cmd.CommandPath(), len(args))
			}
			return nil
		},
	}
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		text, err := txnInput(env, args)
		if err != nil {
			return nil, err
		}
		writes, err := parseTxn(env, text)
		return func(ctx context.Context, db *client.DB) error { return transact(ctx, env, db, writes) }, err
	})
	return c
}

// txnInput reads the whole input before any line is judged. Otherwise the lines that were pasted into a terminal behind a wrong
// one would reach the user's shell, which runs "locus put" outside the transaction.
func txnInput(env *cli.Env, args []string) ([]byte, error) {
	in, from := env.In, "standard input"
	if len(args) == 1 && args[0] != cli.FromInput {
		f, err := os.Open(args[0])
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in, from = f, args[0]
	} else if in == io.Reader(os.Stdin) && term.IsTerminal(int(os.Stdin.Fd())) {
		fmt.Fprintln(env.Err, "type put and delete commands, one per line; Ctrl-D commits them, Ctrl-C writes nothing")
	}
	return cli.ReadInput(in, from, maxTxnInput, "the commands of a transaction")
}

// transact commits the writes, and reports on each as put and delete do.
func transact(ctx context.Context, env *cli.Env, db *client.DB, writes []txnWrite) error {
	if len(writes) == 0 {
		fmt.Fprintln(env.Err, "the input has no command, so nothing was written")
		return nil
	}
	at, err := db.Transact(ctx, func(tx *client.Tx) error {
		if err := checkExisting(db, tx, writes); err != nil {
			return err
		}
		for _, w := range writes {
			key := db.Keyspace(w.keyspace).Key(w.key)
			if w.delete {
				tx.Delete(key, w.opts...)
			} else {
				tx.Put(key, w.value, w.opts...)
			}
		}
		return nil
	})
	if err != nil || !env.JSON() {
		return withLine(err, writes)
	}
	for _, w := range writes {
		if err := output.JSONLine(env.Out, WrittenJSON{w.keys.Text(w.key), at.String()}); err != nil {
			return err
		}
	}
	return nil
}

// checkExisting reads the keys with --if-exists. If one of them changes before the commit, the transaction runs again.
func checkExisting(db *client.DB, tx *client.Tx, writes []txnWrite) error {
	writes = slices.DeleteFunc(slices.Clone(writes), func(w txnWrite) bool { return !w.ifExists })
	if len(writes) == 0 {
		return nil
	}
	list := lists.Map(writes, func(w txnWrite) client.Key { return db.Keyspace(w.keyspace).Key(w.key) })
	items, err := tx.GetMany(list...)
	for i, item := range items {
		if item.Value == nil {
			return &client.ConditionError{Keyspace: writes[i].keyspace, Key: writes[i].key}
		}
	}
	return err
}

// withLine adds to the error of a transaction the line that has caused it, if there is one. Only the first write of a key can have
// a condition.
func withLine(err error, writes []txnWrite) error {
	failed, isCondition := errors.AsType[*client.ConditionError](err)
	missing, isKeyspace := errors.AsType[*client.KeyspaceNotFoundError](err)
	for _, w := range writes {
		if isCondition && w.keyspace == failed.Keyspace && bytes.Equal(w.key, failed.Key) || isKeyspace && w.keyspace == missing.Name {
			return fmt.Errorf("line %d: %w", w.line, err)
		}
	}
	return err
}
