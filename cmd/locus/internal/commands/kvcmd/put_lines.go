package kvcmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/tuple"
)

// isRecords says whether the arguments of put mean records on standard input.
func isRecords(args []string) bool { return len(args) == 1 && args[0] == cli.FromInput }

// MaxRecordLine is the maximum length of a record with all its bytes escaped, a tab and the end of the line.
const MaxRecordLine = len(`\x00`)*(keys.MaxKeyLen+keys.MaxValueLen) + len("\t\r\n")

// writtenRecordsJSON is the answer to "put -", in --output json.
type writtenRecordsJSON struct {
	Records uint64 `json:"records"`
}

// parseRecord parses a line, without its end.
type parseRecord func(line string) (key, value []byte, err error)

// putRecords writes the records on standard input. Of two records with the same key the last one wins. A malformed line
// ends it. All records before that line are written, so its number says where to go on.
func putRecords(ctx context.Context, env *cli.Env, ks *client.Keyspace, parse parseRecord, opts []client.WriteOption) error {
	w := ks.BulkWriter(ctx, client.BulkOptions{Timeout: env.Timeout})
	err := recordLines(ctx, env, parse, func(key, value []byte) error { return w.Put(key, value, opts...) })
	if last := w.Close(); !errors.Is(err, last) { // otherwise err contains it already
		err = errors.Join(err, last)
	}
	if err != nil || !env.JSON() {
		return err
	}
	return output.JSONLine(env.Out, writtenRecordsJSON{w.Written()})
}

// recordLines calls put for each record on standard input.
func recordLines(ctx context.Context, env *cli.Env, parse parseRecord, put func(key, value []byte) error) error {
	in := bufio.NewScanner(env.Input(ctx))
	in.Buffer(make([]byte, 0, 64<<10), MaxRecordLine)
	n := 1
	for ; in.Scan(); n++ {
		line := in.Text() // without its "\n" or "\r\n"
		if line == "" {
			continue
		}
		key, value, err := parse(line)
		if err != nil {
			return cli.BadInput(fmt.Errorf("line %d of standard input: %w", n, err))
		}
		if err := put(key, value); err != nil {
			return err
		}
	}
	if errors.Is(in.Err(), bufio.ErrTooLong) {
		return cli.BadInput(fmt.Errorf("line %d of standard input is longer than any record", n))
	}
	return in.Err()
}

// parseText parses a line in the format of scan. It refuses a key that is probably from the scan of a table, and would
// become text.
func parseText(env *cli.Env) parseRecord {
	return func(line string) (key, value []byte, err error) {
		key, value, err = env.Keys().ParseRecord(line)
		if err == nil && !env.Tuple && isTupleText(key) {
			err = fmt.Errorf("the key %s looks like a tuple; --tuple stores it as one, and --raw as text", output.Printable(key))
		}
		return key, value, err
	}
}

func isTupleText(key []byte) bool {
	if len(key) == 0 || key[0] != '(' {
		return false
	}
	_, err := tuple.Parse(string(key))
	return err == nil
}
