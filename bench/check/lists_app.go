package check

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/bench/internal/httpclient"
	"github.com/locuskv/locus/bench/internal/listapp"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/tuple"
)

// The app's table has lists in several partitions, which the app calls shards. The last shard has a range of its own.
const (
	listApp      = "check-lists"
	inApp        = len(txnKeyspaces) // the value of place.keyspace for a row of the table
	shards       = 3
	rowsPerShard = 2
)

// rowsOf returns the app's lists of a generation.
func rowsOf(generation int) (out []place) {
	for i := range shards * rowsPerShard {
		out = append(out, place{inApp, fmt.Sprintf("%s%d/%06d", listPrefix, i, generation)})
	}
	return out
}

// shard returns the shard of a row. It follows from the digit that rowsOf puts after the prefix of the key.
func (p place) shard() int { return int(p.key[len(listPrefix)]-'0') / rowsPerShard }

func (p place) row(numbers string) listapp.Row {
	return listapp.Row{Name: p.key, Shard: p.shard(), Numbers: numbers}
}

// numbersOf returns the numbers that the get of a row has found, which are empty if the row does not exist.
func numbersOf(row listapp.Row, err error) (string, error) {
	if errors.Is(err, table.ErrNotFound) {
		return "", nil
	}
	return row.Numbers, err
}

// inApp returns the name under which clients know a table or a function of the app.
func (t *transactions) inApp(name string) string { return t.load.scratch.name(listApp) + ":" + name }

// callApp calls a procedure or a view of the app, within one shard or across all, from Go or by HTTP.
func (w *worker) callApp(ctx context.Context, x history.Transaction, rows []place, rng *rand.Rand) {
	t := w.load.transactions
	isView := rng.IntN(3) == 0
	byHTTP := t.http != nil && rng.IntN(2) == 0
	reach := listapp.Across
	if rng.IntN(2) == 0 {
		reach = listapp.Within
		rows = rows[rng.IntN(shards)*rowsPerShard:][:rowsPerShard]
	}

	name := listapp.Append + reach
	plan := planSteps(rows, rng)
	record := t.record
	if isView {
		name = listapp.Read + reach
		plan = nil
		record = t.recordView
		for _, p := range rows {
			plan = append(plan, plannedStep{list: p})
		}
	}

	numbers := t.numbersFor(plan)
	in := listapp.Argument{Shard: rows[rng.IntN(len(rows))].shard()}
	for i, s := range plan {
		in.Steps = append(in.Steps, s.list.row(""))
		if s.appends {
			in.Steps[i].Numbers = fmt.Sprint(numbers[i], " ")
		}
	}

	var found []string
	var err error
	call := func(how httpclient.Repetition) (int, error) {
		return t.http.Write(ctx, "/v1/call/"+t.inApp(name), in, &found, how)
	}
	switch {
	case byHTTP && isView:
		// The request has an idempotency key, as those of the TypeScript and Python clients do. But the nodes keep no
		// response of a view, so copies could differ, and none is sent on purpose.
		x.Via = viaAppViewByHTTP
		_, err = call(httpclient.IfNeeded)
	case byHTTP:
		x.Via = viaAppByHTTP
		err = t.writeByHTTP(plan[0].list, rng, call)
	default:
		x.Via = viaApp
		if isView {
			x.Via = viaAppView
		}
		found, err = client.NewFunc[listapp.Argument, []string](name).Call(ctx, w.db.App(w.db.name(listApp)), in)
	}
	w.recordCall(x, plan, numbers, found, t.ended(x.Via, 1, err), record)
}

// scanRows adds the app's lists to stored. It reads them as plain records, so that it does not rely on the code of
// tables.
func (t *transactions) scanRows(ctx context.Context, stored map[place]string) error {
	if t.rows == nil {
		return nil
	}
	records, err := t.load.scanEqualReplicas(ctx, listApp)
	if err != nil {
		return err
	}

	for _, r := range records {
		if key, _ := tuple.Unpack([]byte(r.key)); len(key) > 2 && key[1] == listapp.Table {
			var row listapp.Row
			if json.Unmarshal([]byte(r.value), &row) != nil {
				return violates("", "the row %q holds %q", r.key, r.value)
			}
			stored[place{inApp, row.Name}] += row.Numbers // if a row occurs twice, the check finds duplicate numbers
		}
	}
	return nil
}
