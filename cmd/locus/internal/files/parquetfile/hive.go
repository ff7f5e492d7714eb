package parquetfile

import (
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// Named says whether the name of a file has the extension of Parquet.
func Named(name string) bool { return strings.EqualFold(filepath.Ext(name), ".parquet") }

// Files returns the Parquet files in a directory and below it, ordered by name. Like Hive and Spark, it ignores names
// that begin with '.' or '_', such as _SUCCESS. It refuses a directory with other files, which may have records too.
func Files(dir string) ([]string, error) {
	files, err := appendFiles(nil, dir)
	if err == nil && len(files) == 0 {
		err = errors.New("it has no Parquet files")
	}
	if err != nil {
		return nil, fmt.Errorf("%s is a directory, and %w", dir, err)
	}
	return files, nil
}

// appendFiles follows symbolic links. The operating system ends a cycle of them with an error.
func appendFiles(files []string, dir string) ([]string, error) {
	if err := checkNotTable(dir); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("it can't be read: %w", err)
	}
	for _, e := range entries {
		name, path := e.Name(), filepath.Join(dir, e.Name())
		if name[0] == '.' || name[0] == '_' && !strings.Contains(name, "=") {
			continue
		}
		switch info, err := os.Stat(path); {
		case err != nil:
			return nil, fmt.Errorf("it can't be read: %w", err)
		case info.IsDir():
			if files, err = appendFiles(files, path); err != nil {
				return nil, err
			}
		case info.Mode().IsRegular() && (Named(name) || hasMagic(path)):
			files = append(files, path)
		default:
			return nil, fmt.Errorf("%s in it is not a Parquet file: name the files to import", path)
		}
	}
	return files, nil
}

func hasMagic(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	head := make([]byte, len(magic))
	_, err = io.ReadFull(f, head)
	return err == nil && string(head) == magic
}

// Constant is a field that has the same value in all rows of a file.
type Constant struct {
	Name string
	JSON string
}

// hiveNull is how Hive, Spark and DuckDB write null in the name of a directory. Older versions of DuckDB write NULL.
const hiveNull = "__HIVE_DEFAULT_PARTITION__"

var plainNumber = regexp.MustCompile(`^-?(?:0|[1-9]\d*)(?:\.\d+)?$`)

// Partitions returns the fields that the directories of each path stand for: year=2020/part.parquet has the field year.
// A field has one type in all files: it is a number or a boolean if all of its values are, and otherwise a string.
func Partitions(paths []string) map[string][]Constant {
	type seen struct{ number, boolean, text bool }
	kinds, out := map[string]seen{}, map[string][]Constant{}
	for _, path := range paths {
		out[path] = partitionOf(path)
		for _, c := range out[path] {
			k := kinds[c.Name]
			switch {
			case c.JSON == hiveNull || c.JSON == "NULL":
			case c.JSON == "true" || c.JSON == "false":
				k.boolean = true
			case plainNumber.MatchString(c.JSON):
				k.number = true
			default:
				k.text = true
			}
			kinds[c.Name] = k
		}
	}
	for _, fields := range out {
		for i, c := range fields {
			k := kinds[c.Name]
			switch typed := !k.text && k.number != k.boolean; {
			case c.JSON == hiveNull || c.JSON == "NULL" && typed:
				fields[i].JSON = "null"
			case !typed:
				fields[i].JSON = string(output.AppendText(nil, c.JSON))
			}
		}
	}
	return out
}

// partitionOf returns the fields of a path with their texts in place of JSON. The innermost directory of a name counts.
func partitionOf(path string) (fields []Constant) {
	for dir := range strings.SplitSeq(filepath.ToSlash(filepath.Dir(path)), "/") {
		if name, text, ok := strings.Cut(dir, "="); ok && name != "" {
			c := Constant{unescape(name), unescape(text)}
			fields = append(slices.DeleteFunc(fields, func(outer Constant) bool { return outer.Name == c.Name }), c)
		}
	}
	return fields
}

// unescape decodes escapes such as %2F. A text in which they don't give UTF-8 was not escaped.
func unescape(text string) string {
	if plain, err := url.PathUnescape(text); err == nil && utf8.ValidString(plain) {
		return plain
	}
	return output.Printable([]byte(text))
}
