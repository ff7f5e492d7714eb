package kvcmd

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/prompt"
	"github.com/locuskv/locus/internal/keys"
)

// parseTxn returns the writes of a transaction's commands in their order, or an error that names a line.
func parseTxn(env *cli.Env, input []byte) (writes []txnWrite, err error) {
	lines, err := txnLines(input)
	if err != nil {
		return nil, cli.BadInput(err)
	}
	first, size := map[[2]string]int{}, 0 // first has the first line for each keyspace and key
	for i := 0; i < len(lines); {
		number := i + 1
		line, err := cli.ReadCommand(func() (string, error) {
			i++
			if i > len(lines) {
				return "", io.EOF
			}
			return lines[i-1], nil
		})
		var more []txnWrite
		if err == nil {
			more, err = parseTxnLine(env, line)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
		for _, w := range more {
			name := [2]string{w.keyspace, string(w.key)}
			w.line, first[name] = number, cmp.Or(first[name], number)
			if w.conditional && first[name] != number {
				return nil, fmt.Errorf("line %d: line %d writes the key %s already, and a condition is about the key as it was before the "+
					"transaction: move it to that line", number, first[name], w.keys.Text(w.key))
			}
			if size += len(w.key) + len(w.value); size > maxTxnInput { // --file can bring more than the input has
				return nil, cli.BadInput(fmt.Errorf("line %d: a transaction writes at most %d bytes", number, client.MaxBatchBytes))
			}
			writes = append(writes, w)
		}
	}
	return writes, nil
}

// txnLines returns the lines of a text, without their ends and byte order marks. UTF-16, which PowerShell writes, needs its mark.
func txnLines(input []byte) ([]string, error) {
	if text := string(input); strings.HasPrefix(text, "\xff\xfe") || strings.HasPrefix(text, "\xfe\xff") {
		var err error
		if input, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), input); err != nil {
			return nil, fmt.Errorf("reading UTF-16: %w", err)
		}
		if bytes.ContainsRune(input, utf8.RuneError) { // the decoder writes it for what it can't read
			return nil, errors.New("the commands are in UTF-16, and are truncated or contain an invalid character (U+FFFD)")
		}
	}
	text, end := string(input), "\n"
	if !strings.Contains(text, end) {
		end = "\r"
	}
	lines := strings.Split(strings.TrimSuffix(text, end), end)
	for i, line := range lines {
		lines[i] = strings.TrimRight(strings.TrimPrefix(line, "\ufeff"), "\r") // joined files have a mark each
	}
	return lines, nil
}

// parseTxnLine returns the writes of one command; none for an empty line or a comment.
func parseTxnLine(env *cli.Env, line prompt.Line) ([]txnWrite, error) {
	words := line.Words
	switch {
	case line.Operator != "":
		return nil, cli.OperatorError(line.Operator)
	case len(words) == 0:
		return nil, nil
	case len(words) > 1 && strings.EqualFold(words[0], "locus"):
		words = words[1:]
	}
	words = slices.Concat([]string{strings.ToLower(words[0])}, words[1:])
	l := &txnLine{Env: cli.Env{Keyspace: env.Keyspace, Hex: env.Hex, Tuple: env.Tuple, Output: env.Output}, outer: env}
	root := l.commands()
	args, err := cli.PrepareArgs(root, words)
	if err != nil {
		return nil, err
	}
	c, rest, err := root.Find(args)
	if err != nil || c == root {
		return nil, notInTxn(words[0])
	}
	if err := c.ParseFlags(rest); errors.Is(err, pflag.ErrHelp) {
		return nil, errors.New("--help is not allowed inside a transaction (" + cli.DashAdvice + ")")
	} else if err != nil {
		return nil, txnFlagError(c, err)
	}
	if err := keys.CheckName(l.Keyspace); err != nil {
		return nil, err
	}
	if c.Name() == "put" {
		return l.put(c, c.Flags().Args())
	}
	return l.delete(c, c.Flags().Args())
}

// notInTxn returns the error for a line that begins with another word than put and delete.
func notInTxn(word string) error {
	text := fmt.Sprintf("a transaction supports only put and delete commands, not %.40q", word)
	near := cli.Nearest(word, []string{"put", "delete"})
	for _, name := range cli.Synonyms[word] {
		if name == "put" || name == "delete" {
			near = name
		}
	}
	switch {
	case slices.Contains([]string{"begin", "commit", "multi", "exec"}, strings.TrimSuffix(word, ";")):
		text += "; it begins and ends with the input"
	case word == "use":
		text += "; name the keyspace with -k"
	case near != "":
		text += fmt.Sprintf("; did you mean %q?", near)
	}
	return errors.New(text)
}

// txnFlagError is FlagError that also explains the flags which put and delete have only outside a transaction.
func txnFlagError(c *cobra.Command, err error) error {
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		switch name := unknown.GetSpecifiedName(); name {
		case "addr", "output", "timeout", "tls-ca", "tls-cert", "tls-key", "token-file":
			return fmt.Errorf("--%s is for the whole transaction: give it to locus txn", name)
		case "o":
			return errors.New("-o is for the whole transaction: give it to locus txn")
		case "prefix", "start", "end", "where", "job", "rate", "detach":
			return fmt.Errorf("--%s is for a job, which is not atomic: a transaction names each key", name)
		}
	}
	return cli.FlagError(c, err)
}

// txnLine holds the flags of one command of a transaction. Of its Env only the keyspace and the notation are set.
type txnLine struct {
	cli.Env
	outer *cli.Env // of locus txn
	flags putFlags
}

// commands returns a tree of put and delete that parses flags into l. They are never run.
func (l *txnLine) commands() *cobra.Command {
	root := &cobra.Command{Use: "locus"}
	put := &cobra.Command{Use: "put KEY VALUE"}
	del := &cobra.Command{Use: "delete KEY..."}
	root.PersistentFlags().StringVarP(&l.Keyspace, "keyspace", "k", l.Keyspace, "")
	root.PersistentFlags().BoolVar(&l.Hex, "hex", l.Hex, "")
	root.PersistentFlags().BoolVar(&l.Tuple, "tuple", l.Tuple, "")
	l.flags.register(put)
	l.flags.cond.register(del, true)
	del.Annotations = map[string]string{cli.DeletesKeys: ""}
	cli.TakeSecondsIn(put.Flags())
	root.AddCommand(put, del)
	return root
}

func (l *txnLine) put(c *cobra.Command, args []string) ([]txnWrite, error) {
	file := l.flags.file
	switch {
	case l.flags.raw:
		return nil, errors.New("--raw requires \"put -\": a single value is always taken literally")
	case file == cli.FromInput, file == "" && len(args) > 0 && len(args) <= 2 && args[len(args)-1] == cli.FromInput:
		return nil, errors.New(`"-" stands for standard input, which a line of a transaction can't read: use --file FILE`)
	case file != "" && len(args) != 1:
		return nil, fmt.Errorf("put takes the value from --file, and 1 argument, not %d: put KEY --file FILE", len(args))
	case file == "" && len(args) != 2:
		return nil, cli.ExactArgs(2)(c, args)
	}
	w, err := l.write(c, args[0])
	switch {
	case err != nil:
	case file != "":
		w.value, err = l.ReadValue(file)
	case len(args[1]) > keys.MaxValueLen:
		err = cli.BadInput(&client.LimitError{What: "value length", Limit: keys.MaxValueLen, Got: int64(len(args[1]))})
	default:
		w.value = []byte(args[1])
	}
	return []txnWrite{w}, err
}

func (l *txnLine) delete(c *cobra.Command, args []string) (writes []txnWrite, err error) {
	if slices.Contains(args, cli.FromInput) {
		return nil, errors.New(`"-" stands for standard input, which a line of a transaction can't read: name each key`)
	}
	for _, arg := range args {
		w, err := l.write(c, arg)
		if err != nil {
			return nil, err
		}
		w.delete = true
		writes = append(writes, w)
	}
	return writes, atLeastOne(c, args)
}

// write returns the write of a key with the line's flags, without a value.
func (l *txnLine) write(c *cobra.Command, arg string) (txnWrite, error) {
	notation := l.Keys()
	notation.OfTable = l.outer.KeysIn(l.Keyspace).OfTable
	key, err1 := keyArgument(notation, arg)
	if len(key) > keys.MaxKeyLen {
		err1 = cli.BadInput(&client.LimitError{What: "key length", Limit: keys.MaxKeyLen, Got: int64(len(key))})
	}
	opts, conditional, err2 := l.flags.options(c)
	w := txnWrite{keyspace: l.Keyspace, keys: notation, key: key, opts: opts, conditional: conditional, ifExists: l.flags.cond.exists}
	return w, cmp.Or(err1, err2)
}
