package parquetfile

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// CheckNotInTable refuses a file that is below the directory of a table of Delta Lake, Hudi or Iceberg. Such a table keeps
// replaced files beside the current ones, and only its own metadata says which rows exist.
func CheckNotInTable(file string) error {
	// The file may be a link into a table, and a table may consist of links.
	target, _ := filepath.EvalSymlinks(file) // a pipe has no target
	for _, path := range []string{file, target} {
		if path == "" {
			continue
		}
		dir, err := filepath.Abs(filepath.Dir(path))
		if err == nil {
			dir, err = filepath.EvalSymlinks(dir)
		}
		if err != nil {
			return err
		}
		for below := ""; dir != below; below, dir = dir, filepath.Dir(dir) {
			if err := checkNotTable(dir); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkNotTable refuses the directory of such a table.
func checkNotTable(dir string) error {
	kind, marker := tableAt(dir)
	if kind == "" {
		return nil
	}
	return fmt.Errorf("%s marks a table of %s, whose Parquet files include deleted rows: "+
		"read the table with a program that knows it, such as Spark or DuckDB, and write its rows to files outside of %s", marker, kind, dir)
}

// tableAt returns the kind of the table in a directory and the path that shows it, or "" if it finds none.
func tableAt(dir string) (kind, marker string) {
	for _, m := range []struct{ kind, name string }{{"Delta Lake", "_delta_log"}, {"Hudi", ".hoodie"}} {
		if _, err := os.Lstat(filepath.Join(dir, m.name)); err == nil {
			return m.kind, filepath.Join(dir, m.name)
		}
	}
	entries, _ := os.ReadDir(filepath.Join(dir, "metadata")) // most directories have none
	for _, e := range entries {
		if strings.HasSuffix(strings.TrimSuffix(e.Name(), ".gz"), ".metadata.json") {
			return "Iceberg", filepath.Join(dir, "metadata", e.Name())
		}
	}
	return "", ""
}
