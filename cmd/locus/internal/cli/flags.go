package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/udf"
)

// SizeFlag is a number of bytes that may be written with a unit, such as 4GiB or 500MB.
type SizeFlag int64

func (s *SizeFlag) Set(text string) error {
	n, err := humanize.ParseBytes(text)
	if err != nil || n > math.MaxInt64 {
		return errors.New("expected a size such as 4GiB or 1500MB")
	}
	*s = SizeFlag(n)
	return nil
}

func (s *SizeFlag) String() string {
	if *s == 0 {
		return "0"
	}
	return humanize.Bytes(uint64(*s))
}

func (s *SizeFlag) Type() string { return "size" }

// FunctionFlags holds the flags that choose the version to run, and how its argument and result are encoded.
type FunctionFlags struct {
	Version uint32
	Raw     bool
}

func (f *FunctionFlags) Register(c *cobra.Command) {
	c.Flags().Uint32Var(&f.Version, "version", 0, "version to run; 0 means the active version")
	c.Flags().BoolVar(&f.Raw, "raw", false, "treat the argument and result as raw bytes, not JSON")
}

// Name splits NAME@VERSION, keeps the version in f, and returns the name.
func (f *FunctionFlags) Name(arg string) (string, error) {
	name, version, err := NameAndVersion(arg)
	switch {
	case err != nil:
		return "", err
	case version != 0 && f.Version != 0 && version != f.Version:
		return "", fmt.Errorf("%q and --version %d specify different versions", arg, f.Version)
	case version != 0:
		f.Version = version
	}
	return name, nil
}

// NameAndVersion splits NAME@VERSION. Without a version, it returns 0.
func NameAndVersion(arg string) (name string, version uint32, err error) {
	name, text, pinned := strings.Cut(arg, "@")
	if !pinned {
		return name, 0, nil
	}
	version, err = ParseVersion(text)
	return name, version, err
}

func ParseVersion(text string) (uint32, error) {
	v, err := strconv.ParseUint(text, 10, 32)
	if err != nil || v == 0 {
		return 0, fmt.Errorf("%q is not a valid function version: versions are 1, 2 and so on", text)
	}
	return uint32(v), nil
}

func (f *FunctionFlags) Options() []client.FuncOption {
	opts := []client.FuncOption{client.Version(f.Version)}
	if f.Raw {
		opts = append(opts, client.Raw)
	}
	return opts
}

// Argument returns the function's argument from the command line, or from standard input if it is "-". If there is
// none, it is the JSON value null, or no bytes with --raw.
func (f *FunctionFlags) Argument(env *Env, args []string) (json.RawMessage, error) {
	switch {
	case len(args) > 0 && args[0] == FromInput:
		text, err := ReadInput(env.In, "standard input", api.MaxArgument, "an argument")
		if err == nil && !f.Raw && !json.Valid(text) {
			err = &inputError{errors.New("standard input is not one JSON value; use --raw for raw bytes")}
		}
		return text, err
	case len(args) == 0 && f.Raw:
		return nil, nil
	case len(args) == 0:
		return json.RawMessage("null"), nil
	case !f.Raw && !json.Valid([]byte(args[0])):
		return nil, fmt.Errorf("argument %q is not JSON; a string needs quotes, as in '\"text\"'; use --raw for raw bytes", args[0])
	}
	return json.RawMessage(args[0]), nil
}

func NameAndArgument(cmd *cobra.Command, args []string) error {
	if len(args) < 1 || len(args) > 2 {
		return fmt.Errorf("%s takes a name and at most one argument, not %d: locus %s", cmd.CommandPath(), len(args), UseLine(cmd))
	}
	return nil
}

// SuggestUse adds to an error what to change in the command line, if a node refused the call because the function has
// another kind or codec. kindHint returns the change that a kind needs, or "". Nothing is added if the function can't
// be read.
func (f *FunctionFlags) SuggestUse(ctx context.Context, env *Env, db *client.DB, name string, err error, kindHint func(kind string) string) error {
	var refused *client.InvalidArgumentError
	if !errors.As(err, &refused) {
		return err
	}
	function := f.Lookup(ctx, env, db, name)
	if function.Name == "" {
		return err
	}
	var hints []string
	if hint := kindHint(function.Kind); hint != "" {
		hints = append(hints, hint)
	}
	switch codec := function.Codec; {
	case codec == udf.CodecRaw.String() && !f.Raw:
		hints = append(hints, "add --raw")
	case codec == udf.CodecJSON.String() && f.Raw:
		hints = append(hints, "leave out --raw")
	}
	if len(hints) == 0 {
		return err
	}
	return fmt.Errorf("%w; %s", err, strings.Join(hints, " and "))
}

// Lookup returns the version of a function that the flags select, or the zero value if no answer comes soon.
func (f *FunctionFlags) Lookup(ctx context.Context, env *Env, db *client.DB, name string) client.FunctionInfo {
	ctx, cancel := env.WithHintTimeout(ctx, suggestTime)
	defer cancel()
	functions, _ := db.Functions(ctx)
	for _, i := range functions {
		if i.Name == name && (i.Version == f.Version || f.Version == 0 && i.Active) {
			return i
		}
	}
	return client.FunctionInfo{}
}

// SpanFlags holds the flags that select a part of a keyspace.
type SpanFlags struct {
	prefix, start, end string
	table, partition   nameFlag
	condition          string // that selects the records of the table
}

func (f *SpanFlags) Register(c *cobra.Command) {
	c.Flags().StringVar(&f.prefix, "prefix", "", "only keys with this prefix")
	c.Flags().StringVar(&f.start, "start", "", "only keys from this one on")
	c.Flags().StringVar(&f.end, "end", "", "only keys before this one")
}

// Span returns the selected part of a keyspace. Without any flag that is all of it.
func (f *SpanFlags) Span(env *Env) (func(*client.Keyspace) client.Span, error) {
	prefix, bounds, err := f.Parse(env)
	return func(ks *client.Keyspace) client.Span {
		if prefix != nil {
			return ks.Prefix(prefix)
		}
		return ks.Span(bounds.Start, bounds.End)
	}, err
}

// SpanToChange is span for jobs that change or delete records. A typographic quote sorts behind all of ASCII, so --end “b” would
// select almost every key.
func (f *SpanFlags) SpanToChange(env *Env) (func(*client.Keyspace) client.Span, error) {
	span, err := f.Span(env)
	return span, cmp.Or(err, f.checkPasted(env))
}

// BoundsToChange is SpanToChange for a command that needs the bounds.
func (f *SpanFlags) BoundsToChange(env *Env) (keys.Span, error) {
	_, bounds, err := f.Parse(env)
	return bounds, cmp.Or(err, f.checkPasted(env))
}

func (f *SpanFlags) checkPasted(env *Env) error {
	return checkPasted([]string{f.prefix, f.start, f.end}, func(text string) string {
		key, _ := env.Keys().Parse(text) // Parse reports an error
		return fmt.Sprintf("add --hex and write all bounds in hexadecimal, this one as %x", key)
	})
}

// Parse returns the prefix, if there is one, and the bounds of the selected keys.
func (f *SpanFlags) Parse(env *Env) (prefix []byte, bounds keys.Span, err error) {
	parse := func(text string) ([]byte, error) {
		if text == "" {
			return nil, nil
		}
		return env.Keys().Parse(text)
	}
	if prefix, err = f.resolveTable(env); prefix != nil || err != nil {
		return prefix, keys.PrefixSpan(prefix), err
	}
	if f.prefix != "" && (f.start != "" || f.end != "") {
		return nil, bounds, errors.New("--prefix cannot be combined with --start or --end")
	}
	prefix, err1 := parse(f.prefix)
	start, err2 := parse(f.start)
	end, err3 := parse(f.end)
	err = cmp.Or(err1, err2, err3)
	if err == nil && end != nil && bytes.Compare(start, end) >= 0 {
		err = fmt.Errorf("--start %s is not before --end %s", f.start, f.end)
	}
	if prefix != nil {
		return prefix, keys.PrefixSpan(prefix), err
	}
	return nil, keys.Span{Start: start, End: end}, err
}
