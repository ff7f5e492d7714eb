package tryout

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/csv"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/locuskv/locus/client"
)

// File returns the file that the command line names, or else Bundled(path).
func File(path string) string {
	if flag.NArg() > 1 {
		fail("the example takes one file, but got %d", flag.NArg())
	}
	if flag.NArg() == 1 {
		return flag.Arg(0)
	}
	return Bundled(path)
}

// Bundled finds a file by its path from the root of the repository. The working directory may be any folder of the repository.
func Bundled(path string) string {
	for dir := Must(os.Getwd()); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return filepath.Join(dir, path)
		}
	}
	fail("%s is a file of the Locus repository: run the example there", path)
	return ""
}

// Lines loads a text into a new keyspace. Each line that is not blank becomes a record, whose key is the number of the line.
func Lines(ctx context.Context, db *client.DB, keyspace, file string) *client.Keyspace {
	ks := Keyspace(ctx, db, keyspace, client.KeyspaceOptions{})
	w := ks.BulkWriter(ctx, client.BulkOptions{})
	defer w.Close()
	number := 0
	for line := range strings.SplitSeq(readText(file), "\n") {
		number++
		if strings.TrimSpace(line) != "" {
			put(w, file, number, []byte(line))
		}
	}
	return Must(ks, w.Flush())
}

// CSV loads some columns of a table with commas and a header into a new keyspace. Each row becomes a JSON object, whose key is the
// number of its line. A column is a text unless it is given as "NAME:number". An empty cell has no value.
//
// "locus import" reads many more forms of tables, and finds out their types.
func CSV(ctx context.Context, db *client.DB, keyspace, file string, columns ...string) *client.Keyspace {
	ks := Keyspace(ctx, db, keyspace, client.KeyspaceOptions{})
	w := ks.BulkWriter(ctx, client.BulkOptions{})
	defer w.Close()
	rows := csv.NewReader(strings.NewReader(readText(file)))
	var header []column
	for {
		row, err := rows.Read()
		if errors.Is(err, io.EOF) {
			return Must(ks, w.Flush())
		}
		if header != nil && len(row) == 1 && strings.TrimSpace(row[0]) == "" {
			continue // the reader skips empty lines, but not those of spaces
		}
		if err != nil {
			fail("%s: %w", file, err)
		}
		line, _ := rows.FieldPos(0)
		if header == nil {
			header = locate(file, row, columns)
		} else {
			put(w, file, line, object(file, line, header, row))
		}
	}
}

// column is a column of a table that is loaded.
type column struct {
	name    string
	index   int
	numeric bool
}

// locate finds columns in the header of a table, whatever the case of their letters.
func locate(file string, header, wanted []string) (columns []column) {
	for _, w := range wanted {
		name, numeric := strings.CutSuffix(w, ":number")
		index := slices.IndexFunc(header, func(h string) bool { return strings.EqualFold(strings.TrimSpace(h), name) })
		if index < 0 {
			fail("%s has no column %q: its first line must be a header with commas, but is %.200q", file, name, strings.Join(header, ","))
		}
		columns = append(columns, column{name, index, numeric})
	}
	return columns
}

// object encodes a row of a table as JSON.
func object(file string, line int, columns []column, row []string) []byte {
	fields := map[string]any{}
	for _, c := range columns {
		switch cell := strings.TrimSpace(row[c.index]); {
		case cell == "":
		case c.numeric:
			n, err := strconv.ParseFloat(cell, 64)
			if err != nil || math.IsNaN(n) || math.IsInf(n, 0) {
				fail("%s, line %d: %s %q is not a number", file, line, c.name, cell)
			}
			fields[c.name] = n
		default:
			fields[c.name] = cell
		}
	}
	return Must(json.Marshal(fields))
}

func put(w *client.BulkWriter, file string, line int, value []byte) {
	if len(value) > client.MaxValueLen {
		fail("%s, line %d: the line has %d bytes, and a record holds at most %d", file, line, len(value), client.MaxValueLen)
	}
	check(w.Put(fmt.Appendf(nil, "%09d", line), value))
}

// readText reads a whole file into memory, as UTF-8 with "\n" at the ends of lines. The file may be gzipped, and may be UTF-16 if
// it has a byte order mark. Other encodings are refused, because guessing one would change words silently.
func readText(file string) string {
	data, err := os.ReadFile(file)
	check(err)
	if bytes.HasPrefix(data, []byte("\x1f\x8b")) {
		data, err = gunzip(data)
	}
	if err == nil {
		data, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	}
	if err != nil {
		fail("read %s: %w", file, err)
	}
	text := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(data))
	if strings.TrimSpace(text) == "" {
		fail("%s is empty", file)
	}
	number := 0
	for line := range strings.Lines(text) {
		number++
		if !utf8.ValidString(line) || strings.Contains(line, "\x00") {
			fail("%s, line %d: this is not text in UTF-8; convert the file, for example with iconv -f windows-1252 -t utf-8", file, number)
		}
	}
	return text
}

func gunzip(data []byte) ([]byte, error) {
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}
