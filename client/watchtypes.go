package client

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
)

// typesPatience is how long a resumed watch waits for the table's definition, which it needs only for a warning.
const typesPatience = time.Second

// currentTypes returns the declared types of a condition's fields. There are none unless the span is in a table.
func (w *Watcher) currentTypes(ctx context.Context, span keys.Span, where string) (map[string]string, error) {
	db := w.ks.db
	req := &locuspb.Request{Op: &locuspb.Request_Changes{Changes: &locuspb.ChangesRequest{
		Kind: locuspb.ChangesRequest_BEGIN, Span: api.SpanToProto(span), Where: where, ReadTypes: true,
	}}}
	done := db.driver.Do(ctx, clientcore.Op{Request: req, Deadline: budget(ctx, db.o.Timeout)})
	return done.Response.GetChanges().GetTypes(), done.Err
}

// warnOfOtherTypes warns if the table's declared types differ from those with which a resumed watch began. The watch
// may then select different records than a query with the same condition.
func (w *Watcher) warnOfOtherTypes(ctx context.Context, span keys.Span, where string, warn OnWarning) {
	ctx, cancel := context.WithTimeout(ctx, typesPatience)
	defer cancel()
	current, err := w.currentTypes(ctx, span, where)
	if err != nil || maps.Equal(w.types, current) {
		return
	}

	warn.report("watch of "+w.ks.Name(), fmt.Sprintf(
		"the condition keeps the declared types with which it began (%s); "+
			"to use the table's current ones (%s), clear any copy of the records and start a new watch or sink",
		typesText(w.types), typesText(current)))
}

func typesText(types map[string]string) string {
	var fields []string
	for _, name := range slices.Sorted(maps.Keys(types)) {
		fields = append(fields, fmt.Sprintf("%+q", name+":"+types[name]))
	}
	return cmp.Or(strings.Join(fields, ", "), "none")
}
