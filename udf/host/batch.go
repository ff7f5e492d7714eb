package host

import (
	"context"
	"fmt"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/udf/internal/shape"
)

// LogFailedBatch notes in the log of a run which records a range or map function was processing when it failed, so
// that its author can find the one unusual record among millions. ctx is the context that the function ran under. If
// it has ended, the caller has gone and nothing is logged.
func LogFailedBatch(ctx context.Context, batch []byte) {
	log := shape.LogOf(ctx)
	if log == nil || ctx.Err() != nil {
		return
	}
	var first, last []byte
	n := 0
	for r := packed.NewReader(batch); r.Next(); n++ {
		last = r.Key()
		if n == 0 {
			first = last
		}
	}
	switch n {
	case 0:
	case 1:
		log.Write(fmt.Sprintf("in the record %s", api.Quote(first)))
	default:
		log.Write(fmt.Sprintf("in one of the %d records from %s to %s", n, api.Quote(first), api.Quote(last)))
	}
}
