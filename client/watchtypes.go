package client

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/clientcore"
	"github.com/locuskv/locus/internal/keys"
)

// fixTypes gives a new watch the current declared types of its condition's fields. A resumed watch keeps those of its
// position, because with other types a record that it has delivered could stop matching without a change (rule W8).
func (w *Watcher) fixTypes(ctx context.Context, span keys.Span, where string, o *watchOptions) error {
	db := w.ks.db
	req := &locuspb.Request{Op: &locuspb.Request_Changes{Changes: &locuspb.ChangesRequest{
		Kind: locuspb.ChangesRequest_BEGIN, Span: api.SpanToProto(span), Where: where, ReadTypes: true,
	}}}
	done := db.driver.Do(ctx, clientcore.Op{Request: req, Deadline: budget(ctx, db.o.Timeout)})
	if done.Err != nil {
		return done.Err
	}
	current := done.Response.GetChanges().GetTypes()
	if len(o.position) == 0 {
		w.types = current
	} else if !maps.Equal(w.types, current) {
		o.warn.report("watch of "+w.ks.Name(), fmt.Sprintf(
			"the condition keeps the declared types with which it began (%s); start over to use the table's current ones (%s)",
			typesText(w.types), typesText(current)))
	}
	return nil
}

func typesText(types map[string]string) string {
	var fields []string
	for _, name := range slices.Sorted(maps.Keys(types)) {
		fields = append(fields, fmt.Sprintf("%+q", name+":"+types[name]))
	}
	return cmp.Or(strings.Join(fields, ", "), "none")
}
