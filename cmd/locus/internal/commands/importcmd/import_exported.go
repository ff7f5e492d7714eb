package importcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/files/importer"
	"github.com/locuskv/locus/internal/admin/expiry"
)

// errNotExported says that a file for a table has ordinary records.
var errNotExported = errors.New("the file is not an export")

// findExported opens the files of an import without --key, which must all be exported: their records have keys. For
// other files the error proposes a key, or is errNotExported if the records are for a table.
func findExported(env *cli.Env, l *load) error {
	for i, name := range l.files {
		f := &examined{name: name, watch: watch{reporter: l.progress}}
		err := f.open(env, l, l.noteOf(name))
		if err != nil {
			return err
		}
		head, err := f.file.Head()
		if l.isParquet(f) {
			err = f.checkExportedParquet(l)
		} else if err == nil && l.keyless && !l.mayBeExported(head) {
			err = errNotExported
		} else if err == nil && !l.mayBeExported(head) {
			err = detectDump(head).explain(proposeKey(env, f.file, name, l.reading))
			if i > 0 {
				err = fmt.Errorf("%s has exported records and %s has others: import them one after the other", l.files[0], name)
			}
		}
		f.watch.done()
		if failed := err != nil && !errors.Is(err, errNotExported); failed || !f.file.IsStream() {
			f.close()
		} else {
			l.opened = append(l.opened, f) // a stream can be read only once
		}
		if err != nil {
			return err
		}
	}
	l.exported = true
	return nil
}

func (l *load) mayBeExported(head []byte) bool {
	f := importer.Format(l.options.format)
	return (f == importer.Auto || f == importer.JSON) && len(l.options.header) == 0 && importer.IsExported(head)
}

// begin returns a file that is to be examined. It may be open already.
func (l *load) begin(name string) *examined {
	for i, f := range l.opened {
		if f.name == name {
			l.opened = append(l.opened[:i], l.opened[i+1:]...)
			return f
		}
	}
	return &examined{name: name, watch: watch{reporter: l.progress}}
}

// keyOf returns the key under which a record is stored.
func (l *load) keyOf(keyer *importer.Keyer, r importer.Record) ([]byte, error) {
	if l.exported || l.keyless {
		return r.Key, nil
	}
	return keyer.Key(r)
}

// askClock asks the cluster for its time, which decides when records expire.
func askClock(ctx context.Context, ks *client.Keyspace) (expiry.Clock, error) {
	return expiry.Ask(func() (time.Time, error) {
		at, err := ks.Fresh(ctx, ks.All())
		return at.Time(), err
	})
}
