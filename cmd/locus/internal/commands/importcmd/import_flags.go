package importcmd

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/locuskv/locus/cmd/locus/internal/files/importer"
)

// importOptions holds the flags of "locus import".
type importOptions struct {
	key       string
	replace   bool
	format    string
	delimiter string
	quotes    string
	escapes   bool
	encoding  string
	skip      int
	rows      int64
	header    []string
	null      []string
	empty     bool
	types     []string
	text      bool
	table     string
	partial   bool
	jsonKeys  bool
	metadata  bool
}

// keyFlags registers the flags that a table does not need, because it derives the keys.
func (o *importOptions) keyFlags(f *pflag.FlagSet) {
	f.StringVar(&o.key, "key", "", "a template that builds a record's key from its fields (required, except for exported records and dumps)")
	f.BoolVar(&o.jsonKeys, "json-keys", false, `use the JSON of the _id or primary key as the key, so that 1 and "1" differ`)
	f.BoolVar(&o.metadata, "metadata", false, "import the flags, revisions and leases of etcd or Consul as JSON instead of the values; use another keyspace")
}

// acceptDefault adds a hidden flag that asks for what the command does without --replace.
func acceptDefault(c *cobra.Command, name string) {
	c.Flags().Bool(name, false, "the default")
	c.Flags().Lookup(name).Hidden = true
	c.MarkFlagsMutuallyExclusive(name, "replace")
}

func (o *importOptions) flags(c *cobra.Command) {
	f := c.Flags()
	f.BoolVar(&o.replace, "replace", false, "overwrite records with the same key, from the input or stored before")
	acceptDefault(c, "no-replace")
	f.StringVar(&o.format, "format", "", "csv, json, parquet or lines; default: detected; for the dump of a database etcd, consul, mongoexport, mongodump or pg_dump")
	f.StringVar(&o.delimiter, "delimiter", "", `field separator, for example ';' or tab, or aligned for columns aligned with spaces; default: detected`)
	f.StringVar(&o.quotes, "quotes", "", "whether quotes surround fields: yes, or no if they are text; default: detected")
	f.BoolVar(&o.escapes, "escapes", false, `decode escapes such as \n and \N, as written by mysql -B, or COPY of Postgres`)
	f.StringVar(&o.encoding, "encoding", "", "character encoding, for example windows-1252; default: UTF-8 or UTF-16, detected")
	f.IntVar(&o.skip, "skip", -1, "lines before the header; with --header, JSON and lines of text before the first record; default: detected")
	f.Int64Var(&o.rows, "rows", 0, "records to read from each file, to omit trailing notes or tables; 0: all")
	f.StringSliceVar(&o.header, "header", nil, "names of the columns, for a table without a header: NAME,NAME,...")
	f.StringSliceVar(&o.null, "null", nil, "strings to treat as null, like an empty field, for example NA,-")
	f.BoolVar(&o.empty, "empty-strings", false, `keep the empty strings of a table that writes null differently: "" in CSV, or any empty field with --escapes or --null`)
	f.StringSliceVar(&o.types, "types", nil, "types of columns, FIELD=text,FIELD=number,FIELD=bool or, for 1.234,5, "+
		"FIELD=comma; default: inferred from all of their values")
	f.BoolVar(&o.text, "text", false, "keep every value as a string, exactly as in the file")
	f.StringVar(&o.table, "table", "", "the table to import from a dump of PostgreSQL, as TABLE or SCHEMA.TABLE; default: the only one")
	f.BoolVar(&o.partial, "partial", false, "import a dump even if it is truncated or otherwise incomplete")
	f.Lookup("skip").DefValue = "0" // otherwise the usage would print "default -1"; a default of 0 is not printed
}

// reading translates the flags to the importer's options.
func (o *importOptions) reading() (importer.Options, error) {
	out := importer.Options{Format: importer.Format(o.format), Delimiter: o.delimiter, Quotes: o.quotes, Escapes: o.escapes, HeaderLine: o.skip + 1, Header: o.header, Rows: o.rows, Null: o.null, EmptyStrings: o.empty, Text: o.text}
	if o.rows < 0 {
		return out, fmt.Errorf("--rows %d is negative", o.rows)
	}
	if strings.EqualFold(o.delimiter, "tab") || o.delimiter == `\t` {
		out.Delimiter = "\t"
	}
	for _, named := range o.types {
		i := strings.LastIndexByte(named, '=')
		if i < 1 {
			return out, fmt.Errorf("--types %q: write FIELD=text, FIELD=number, FIELD=bool or FIELD=comma", named)
		}
		if out.Types == nil {
			out.Types = make(map[string]importer.Type)
		}
		out.Types[named[:i]] = importer.Type(named[i+1:])
	}
	if o.text && len(o.types) > 0 {
		return out, fmt.Errorf("--text is for all columns, --types for some: use one of them")
	}
	return out, nil
}
