// Package appbind binds a function of a module to an app. It resolves the relative names that the guest uses, and keeps the
// guest within the app or, if the function is confined, within one partition. Nodes and local tests share it.
//
// A team can deploy any module, so nothing here relies on the guest's SDK.
package appbind

import (
	"fmt"
	"slices"

	"github.com/locuskv/locus/internal/structures/appdef"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/udf/internal/shape"
)

// Binding is a function of an app. It is immutable.
type Binding struct {
	*appdef.Function
	app, indexes string // the names of the two keyspaces
	definition   *appdef.App
	procedures   map[string]shape.Codec
	counters     [][]byte // the prefixes of those that the function may access
}

// Bind checks the entries of a manifest, and binds the one with a name to an app.
func Bind(app, function string, entries []shape.Entry) (*Binding, error) {
	definition, err := appdef.Parse(entries[0].App)
	if err != nil {
		return nil, err
	}
	b := &Binding{app: app, indexes: app + tables.IndexSuffix, definition: definition, procedures: map[string]shape.Codec{}}
	for _, e := range entries {
		switch {
		case definition.Function(e.Name) == nil:
			return nil, fmt.Errorf("the definition of the app lacks the function %q", e.Name)
		case e.Kind == shape.KindReadOnly || e.Kind == shape.KindReadWrite:
			return nil, fmt.Errorf("function %q is %s, which an app cannot have: make it a procedure or a view", e.Name, e.Kind)
		case e.AsCaller || e.Sends.Restricted:
			return nil, fmt.Errorf("function %q declares as-caller or sends, which do not apply in an app", e.Name)
		case e.Kind == shape.KindProcedure:
			b.procedures[e.Name] = e.Codec
		}
		if e.Name == function {
			b.Function = definition.Function(function)
		}
	}
	if b.Function == nil {
		return nil, fmt.Errorf("the app has no function %q", function)
	}
	for _, name := range definition.Counters {
		if b.reaches(name) {
			b.counters = append(b.counters, append([]byte(appfmt.Counters), tuple.MustPack(name)...))
		}
	}
	return b, nil
}

// Keyspaces returns the capabilities of a procedure or a view of the app.
func (b *Binding) Keyspaces(kind shape.Kind) []shape.Keyspace {
	return []shape.Keyspace{{Name: b.app, ReadOnly: kind == shape.KindView}, {Name: b.indexes, ReadOnly: kind == shape.KindView}}
}

// Home returns the home key of a call.
func (b *Binding) Home(argument []byte) ([]byte, error) { return appdef.Home(b.Partition, argument) }

// reaches reports whether the function may access all of a table or a counter.
func (b *Binding) reaches(name string) bool { return !b.Confined() || slices.Contains(b.Shared, name) }

// Denied is an access that the function may not make. It must fail the call, whatever the guest does.
type Denied struct {
	Reason string // has nothing that the function has read
}

func (d *Denied) Error() string { return "permission denied: " + d.Reason }

func denied(format string, args ...any) error { return &Denied{fmt.Sprintf(format, args...)} }
