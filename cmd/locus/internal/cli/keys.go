package cli

import (
	"context"
	"errors"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/tuple"
)

// Keys returns the notation of the keys in --keyspace, for arguments and for output that people read.
func (env *Env) Keys() output.Keys { return env.KeysIn(env.Keyspace) }

// KeysIn is Keys for another keyspace.
func (env *Env) KeysIn(keyspace string) output.Keys {
	return output.Keys{
		Hex: env.Hex, Tuple: env.Tuple,
		OfTable: func() (bool, error) { return env.holdsTable(keyspace) },
		Show:    func(likely bool) bool { return likely && env.Output == "text" },
	}
}

// RecordKeys is Keys for lists of records. Scripts read those too, so a pipe gets tuples only from the kinds of keyspaces
// that have always had them in that form.
func (env *Env) RecordKeys() output.Keys {
	f, ok := env.Out.(*os.File)
	k, terminal := env.Keys(), env.Confirm != nil || ok && term.IsTerminal(int(f.Fd()))
	k.Show = func(likely bool) bool {
		if env.Output != "text" {
			return false
		}
		declared, _ := env.declaresTuples(env.Keyspace) // the escaped form is valid in any keyspace
		return declared || likely && terminal
	}
	return k
}

// declaresTuples reports whether the options of a keyspace imply that its keys are tuples.
func (env *Env) declaresTuples(keyspace string) (bool, error) {
	return env.remember("options of "+keyspace, func(ctx context.Context, db *client.DB) (bool, error) {
		info, err := db.Keyspace(keyspace).Info(ctx)
		return info.Protected || info.Group.Elements > 0, err
	})
}

// holdsTable is declaresTuples, but also recognizes the keyspaces of a table that is not protected.
func (env *Env) holdsTable(keyspace string) (bool, error) {
	if declared, err := env.declaresTuples(keyspace); declared || err != nil {
		return declared, err
	}
	return env.remember("table of "+keyspace, func(ctx context.Context, db *client.DB) (bool, error) {
		_, err := db.Keyspace(strings.TrimSuffix(keyspace, "-indexes")+"-indexes").Get(ctx, tuple.MustPack(0, "definition"))
		return err == nil, err
	})
}

// answer is the result of a question about a keyspace.
type answer struct {
	yes bool
	err error
}

// remember asks the cluster a question once for each command. The answer is no if the command uses no cluster, or if what
// the question reads does not exist or may not be read.
func (env *Env) remember(question string, ask func(context.Context, *client.DB) (bool, error)) (bool, error) {
	a, known := env.answers[question]
	if known || env.consult == nil {
		return a.yes, a.err
	}
	a.err = env.consult(func(ctx context.Context, db *client.DB) (err error) {
		a.yes, err = ask(ctx, db)
		if errors.Is(err, client.ErrNotFound) || errors.As(err, new(*client.KeyspaceNotFoundError)) ||
			errors.As(err, new(*client.DeniedError)) || errors.As(err, new(*client.InvalidArgumentError)) {
			return nil
		}
		return err
	})
	env.answers[question] = a
	return a.yes, a.err
}

// allowQuestions lets a command ask the cluster while it reads its arguments, and while it prints keys.
func (env *Env) allowQuestions(ctx context.Context) {
	env.answers = map[string]answer{}
	env.consult = func(f Action) error {
		ctx, cancel := env.WithTimeout(ctx)
		defer cancel()
		if err := env.WithClient(ctx, f); err != nil {
			return WithStatus(err, ExitStatus(err)) // it is no error in the command line
		}
		return nil
	}
}
