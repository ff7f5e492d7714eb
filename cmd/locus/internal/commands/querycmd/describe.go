package querycmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

func KeyspaceDescribe(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "describe NAME", Short: "Print which fields the records have, with their types and examples",
		Long: `Print what a keyspace contains: the parts of its keys, the fields of its values, how many records have each, their types,
their minimum and maximum, and examples. Names are printed as the expressions of "locus query" expect them.

The nodes examine about 10,000 records or 64 MB, at places that are spread over all ranges. If there are more, the output says so:
counts are then fractions of the sample, and a rare field or an extreme value may be missing.`,
		Example: "  locus keyspace describe flights\n  locus keyspace describe flights -o json", Args: cli.ExactArgs(1),
	}
	cli.WithCSV(c)
	var keys cli.SpanFlags
	keys.Register(c)
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		span, err := keys.Span(env)
		return func(ctx context.Context, db *client.DB) error {
			ks := db.Keyspace(args[0])
			d, err := ks.DescribeIn(ctx, span(ks))
			switch {
			case lacksKeyspace(err, args[0]):
				return fmt.Errorf("%w\n--prefix describes only the keys with a prefix", err)
			case err != nil:
				return err
			case env.JSON():
				return output.JSON(env.Out, toDescriptionJSON(d))
			case env.CSV():
				return describeCSV(env, d)
			}
			return printDescription(env, args[0], d)
		}, err
	})
	return c
}

// lacksKeyspace reports whether an error refuses to read all of a keyspace.
func lacksKeyspace(err error, name string) bool {
	denied, ok := errors.AsType[*client.DeniedError](err)
	return ok && denied.Needs.Equal(client.Grant{Permission: client.PermissionRead, Keyspace: name})
}

// describedRows is the maximum number of fields in the text output.
const describedRows = 100

func printDescription(env *cli.Env, name string, d *client.Description) error {
	about, looked := "about ", fmt.Sprintf("looked at %s of them, at %s places: the figures below describe this sample", output.Count(d.Sampled), output.Count(d.Places))
	if d.Complete {
		about, looked = "", "looked at all of them"
	}
	ranges := "1 range"
	if d.Ranges != 1 {
		ranges = output.Count(d.Ranges) + " ranges"
	}
	if _, err := fmt.Fprintf(env.Out, "%s: %s%s records, %s, in %s\n", name, about, output.Count(d.Records), output.Bytes(d.Bytes), ranges); err != nil || d.Sampled == 0 {
		return err
	}
	if _, err := fmt.Fprintf(env.Out, "%s\n\n", looked); err != nil {
		return err
	}
	t := output.NewTable("field", ">there", "type", "least", "greatest", "examples")
	rows := 0
	for i, f := range d.Fields {
		if isParent(d.Fields, i) {
			continue
		}
		rows++
		if rows > describedRows {
			break
		}
		t.Row(truncate(f.Name, 40), share(f.Records, d.Sampled), typeText(f), describedText(f.Least), describedText(f.Greatest), examples(f))
	}
	if err := t.Write(env.Out, ""); err != nil {
		return err
	}
	var notes []string
	if rows > describedRows || d.FieldNames > uint64(len(d.Fields)) {
		notes = append(notes, fmt.Sprintf("there are about %s different fields; --output json has the %d most frequent", output.Count(d.FieldNames), len(d.Fields)))
	}
	if d.Delimiter != '/' {
		notes = append(notes, fmt.Sprintf("key parts are separated by %q: locus query --delimiter %q", d.Delimiter, string([]byte{d.Delimiter})))
	}
	if len(notes) == 0 {
		return nil
	}
	return env.Printf("\n%s\n", strings.Join(notes, "\n"))
}

// isParent says whether a field is only the object that holds the fields after it.
func isParent(fields []client.FieldDescription, i int) bool {
	f := fields[i]
	return len(f.Types) == 1 && f.Types[0].Type == "object" && i+1 < len(fields) && strings.HasPrefix(fields[i+1].Name, f.Name)
}

func share(n, all uint64) string {
	switch p := 100 * float64(n) / float64(max(all, 1)); {
	case n == all:
		return "100%"
	case p < 1:
		return "<1%"
	case p > 99:
		return ">99%"
	default:
		return fmt.Sprintf("%.0f%%", p)
	}
}

// typeText lists a field's types, with their shares if there are several.
func typeText(f client.FieldDescription) string {
	list := make([]string, len(f.Types))
	for i, t := range f.Types {
		list[i] = t.Type
		if len(f.Types) > 1 {
			list[i] += " " + share(t.Records, f.Records)
		}
	}
	return strings.Join(list, ", ")
}

// describedLength is the maximum number of characters of a value in the text output.
const describedLength = 24

func describedText(v any) string {
	if v == nil {
		return ""
	}
	if v == "" {
		return `""`
	}
	return truncate(cellText(v, -1), describedLength)
}

func truncate(text string, length int) string {
	if r := []rune(text); len(r) > length {
		return string(r[:length-3]) + "..."
	}
	return text
}

// examples lists up to three example values other than the least and the greatest, which have columns of their own.
func examples(f client.FieldDescription) string {
	var list []string
	least, greatest := describedText(f.Least), describedText(f.Greatest)
	for _, v := range f.Examples {
		if text := describedText(v); text != least && text != greatest && len(list) < 3 {
			list = append(list, text)
		}
	}
	return strings.Join(list, ", ")
}

func describeCSV(env *cli.Env, d *client.Description) error {
	w := env.NewCSV("field", "records", "types", "least", "greatest")
	for _, f := range d.Fields {
		if err := w.Row(append([]string{f.Name, fmt.Sprint(f.Records), typeText(f)}, csvRow([]any{f.Least, f.Greatest})...)...); err != nil {
			return err
		}
	}
	return w.Flush()
}

// DescriptionJSON is a description in --output json.
type DescriptionJSON struct {
	Records    uint64               `json:"records"`
	Bytes      uint64               `json:"bytes"`
	Ranges     int                  `json:"ranges"`
	Sampled    uint64               `json:"sampled"`
	Places     int                  `json:"places"`
	Complete   bool                 `json:"complete"`
	Delimiter  string               `json:"delimiter"`
	FieldNames uint64               `json:"field_names"`
	Fields     []describedFieldJSON `json:"fields"`
}

type describedFieldJSON struct {
	Name     string            `json:"name"`
	Records  uint64            `json:"records"`
	Types    map[string]uint64 `json:"types"`
	Least    any               `json:"least"`
	Greatest any               `json:"greatest"`
	Examples []any             `json:"examples"`
}

func toDescriptionJSON(d *client.Description) DescriptionJSON {
	out := DescriptionJSON{
		Records: d.Records, Bytes: d.Bytes, Ranges: d.Ranges, Sampled: d.Sampled, Places: d.Places, Complete: d.Complete,
		Delimiter: string([]byte{d.Delimiter}), FieldNames: d.FieldNames, Fields: []describedFieldJSON{},
	}
	for _, f := range d.Fields {
		types := map[string]uint64{}
		for _, t := range f.Types {
			types[t.Type] = t.Records
		}
		out.Fields = append(out.Fields, describedFieldJSON{
			Name: f.Name, Records: f.Records, Types: types, Least: jsonCell(f.Least), Greatest: jsonCell(f.Greatest), Examples: jsonRow(f.Examples),
		})
	}
	return out
}
