package httpdoor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/internal/text/jsonlimit"
	"github.com/locuskv/locus/txn"
)

func (d *Door) handleTables() {
	const path = "/v1/tables/{table}"
	on := d.onTable
	d.handle("/v1/tables", map[string]operation{http.MethodGet: listTables})
	d.handle(path, map[string]operation{
		http.MethodGet: on(changeTable(nil)), http.MethodPut: on(changeTable(defineTable)),
		http.MethodPatch: on(changeTable(alterTable)), http.MethodDelete: unconditional(d.dropTable),
	})
	d.handle(path+"/indexes/{index}", map[string]operation{http.MethodPut: on(changeTable(addIndex)), http.MethodDelete: on(changeTable(dropIndex))})
	d.handle(path+"/records", map[string]operation{
		http.MethodGet: d.onTableAt(selectionOf, listRecords), http.MethodPost: on(writeRecords("table.insert")), http.MethodPut: on(writeRecords("table.put")),
	})
	d.handle(path+"/record", map[string]operation{
		http.MethodGet: d.onTableAt(lookupOf, getRecord), http.MethodPatch: on(updateRecord), http.MethodDelete: on(deleteRecord),
	})
	d.handle(path+"/delete", map[string]operation{http.MethodPost: on(deleteWhere)})
	d.handle(path+"/check", map[string]operation{http.MethodPost: on(surveyTable((*tables.Table).Check))})
	d.handle(path+"/repair", map[string]operation{http.MethodPost: on(surveyTable((*tables.Table).Repair))})
}

// tableRequest is a request about a table, whose body has been read.
type tableRequest struct {
	*http.Request
	db    *client.DB
	table *tables.Table
	body  []byte
	// warnings receives those about a change of the definition.
	warnings *[]string
}

// tableOperation takes the parameters of a request, and returns its work. A nil answer stands for the status 204.
type tableOperation func(*parameters) func(context.Context, tableRequest) (answer any, _ error)

func (d *Door) onTable(parse tableOperation) operation {
	return unconditional(func(db *client.DB, w http.ResponseWriter, r *http.Request) error {
		p := parametersOf(r)
		work := parse(p)
		t, err := tables.Open(r.PathValue("table"))
		if err := cmp.Or(txops.Refuse(err), p.end(), checkJSONLines(r.Header)); err != nil {
			return err
		}
		body, release, err := d.bodies.read(w, r, maxArgument)
		defer release()
		if err == nil && !onlyReads(r) {
			err = d.checkWanted(r)
		}
		if err != nil {
			return err
		}
		var warnings []string
		answer, err := work(r.Context(), tableRequest{r, db, t, body, &warnings})
		for _, text := range warnings {
			w.Header().Add(warningHeader, text)
		}
		if err != nil || answer == nil {
			return noContent(w, txops.Refuse(tableclient.Explain(t, err)))
		}
		writeJSON(w, answer)
		return nil
	})
}

// onTableAt is onTable for a read, which takes the parameters at and snapshot.
func (d *Door) onTableAt(parse func(*parameters) tables.Query, read func(context.Context, tableRequest, tables.Query, client.Timestamp) (any, error)) operation {
	return func(db *client.DB, w http.ResponseWriter, r *http.Request) error {
		return d.onTable(func(p *parameters) func(context.Context, tableRequest) (any, error) {
			q := parse(p)
			at := timeOf(r.Context(), db, p, "at")
			snapshot := p.flag("snapshot")
			return func(ctx context.Context, r tableRequest) (_ any, err error) {
				if snapshot && at == 0 {
					if at, err = tableclient.Fresh(ctx, db, r.table, q); err != nil {
						return nil, err
					}
				}
				if snapshot {
					setTimestamp(w, at)
				}
				answer, err := read(ctx, r, q, at)
				if page, _ := answer.(txops.Page); page.Warning != "" {
					w.Header().Add(warningHeader, page.Warning)
				}
				return answer, err
			}
		})(db, w, r)
	}
}

func checkJSONLines(h http.Header) error {
	if kind := h.Get("Content-Type"); kind == "application/x-ndjson" || kind == "application/jsonl" {
		return checkWhole(h)
	}
	return checkJSON(h)
}

// all takes a parameter that can be repeated.
func (p *parameters) all(name string) (values []any) {
	for _, value := range p.values[name] {
		values = append(values, value)
	}
	delete(p.values, name)
	return values
}

// fieldValues takes the values of the fields of a key or an index. They are either texts in a repeated parameter, or a
// JSON array under the name with _json, which can tell null from "null" and 7 from "7".
func (p *parameters) fieldValues(name string) []any {
	texts := p.all(name)
	array, given := p.text(name + "_json")
	if !given {
		return texts
	}
	var values []json.RawMessage
	if json.Unmarshal([]byte(array), &values) != nil || texts != nil {
		p.fail("%s_json must be a JSON array, and cannot be combined with %[1]s", name)
	}
	return lists.Map(values, func(value json.RawMessage) any { return value })
}

func listTables(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	p := parametersOf(r)
	limit := cmp.Or(p.count("limit"), math.MaxInt)
	if err := p.end(); err != nil {
		return err
	}
	all, err := tableclient.List(r.Context(), db, limit)
	return respond(w, map[string]any{"tables": append([]tableclient.Described{}, all[:min(len(all), limit)]...), "truncated": len(all) > limit}, err)
}

// changeTable answers with the definition after a change, which may be nil.
func changeTable(change func(context.Context, tableRequest) error) tableOperation {
	return func(*parameters) func(context.Context, tableRequest) (any, error) {
		return func(ctx context.Context, r tableRequest) (any, error) {
			if err := jsonlimit.Check(r.body, jsonlimit.Definition); err != nil {
				return nil, asTooLarge(err)
			}
			if change != nil {
				if _, err := finishOnce(ctx, r.db, r.table.Name(), nil, func(ctx context.Context) (bool, error) { return true, change(ctx, r) }); err != nil {
					return nil, err
				}
			}
			s, err := tableclient.Describe(ctx, r.db, r.table)
			return struct {
				tables.Spec
				Warnings []string `json:"warnings,omitempty"`
			}{s, *r.warnings}, err
		}
	}
}

// finishOnce makes a change of a table that is safe to repeat until it has succeeded. From then on, copies of a request with
// an idempotency key do nothing, because they might undo a later change. The outcome is kept in the keyspace default, which
// outlasts the table, or else in the table's own, in the partition if one is given. It is the result of change, which must not be zero.
func finishOnce[T comparable](ctx context.Context, db *client.DB, table string, partition []byte, change func(context.Context) (T, error)) (none T, _ error) {
	if idempotency.From(ctx) == nil {
		return change(ctx)
	}
	var home client.Key
	outcome := func(ctx context.Context, done T) (T, error) {
		done, _, err := client.TransactOnce(ctx, home, func(*client.Tx) (T, error) { return done, nil })
		return done, err
	}
	own, _, _ := strings.Cut(table, ":")
	for _, keyspace := range []string{"default", own} {
		home = db.Keyspace(keyspace).Key([]byte(string(partition) + "/v1/tables/" + table))
		switch done, err := outcome(idempotency.OnlyWrites(ctx), none); {
		case errors.Is(err, client.ErrPermission) && keyspace != own:
			continue
		case done != none || err != nil && !errors.As(err, new(*client.KeyspaceNotFoundError)):
			return done, err
		}
		break
	}
	done, err := change(idempotency.Without(ctx))
	if err != nil {
		return done, err
	}
	if _, err := outcome(ctx, done); !errors.As(err, new(*client.KeyspaceNotFoundError)) && !errors.As(err, new(*client.DiskFullError)) {
		return done, err
	}
	return done, nil
}

func defineTable(ctx context.Context, r tableRequest) error {
	s, err := tables.ParseSpec(r.body)
	if err != nil {
		return err
	}
	*r.warnings, err = tableclient.Declare(ctx, r.db, tableclient.Runner(r.db), r.table, s)
	return err
}

func alterTable(ctx context.Context, r tableRequest) error {
	var change struct {
		Protected *bool    `json:"protected"`
		TTL       *string  `json:"ttl"`
		Required  []string `json:"required"`
	}
	err := txops.Parse(r.body, &change)
	if err == nil && change.Required != nil {
		err = tableclient.Require(ctx, r.db, r.table, change.Required)
	}
	switch {
	case err != nil || change.Protected == nil:
	case *change.Protected:
		err = tableclient.Protect(ctx, r.db, r.table)
	case change.TTL != nil:
		err = invalid("a table with a time to live must be protected")
	default:
		err = tableclient.Unprotect(ctx, r.db, r.table)
	}
	if err != nil || change.TTL == nil {
		return err
	}
	return tableclient.SetTTL(ctx, r.db, r.table, *change.TTL)
}

func addIndex(ctx context.Context, r tableRequest) error {
	var x tables.Index
	if err := txops.Parse(r.body, &x); err != nil {
		return err
	}
	x.Name = r.PathValue("index")
	s, err := tableclient.Describe(ctx, r.db, r.table)
	if err == nil {
		err = r.table.AddIndex(ctx, tableclient.Runner(r.db), x)
	}
	if err == nil {
		*r.warnings, err = r.table.Warnings(ctx, tableclient.Runner(r.db), s.Key, x)
	}
	return err
}

func dropIndex(ctx context.Context, r tableRequest) error {
	return r.table.DropIndex(ctx, tableclient.Runner(r.db), r.PathValue("index"))
}

func (d *Door) dropTable(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	if err := cmp.Or(parametersOf(r).end(), d.checkWanted(r)); err != nil {
		return err
	}
	name := r.PathValue("table")
	_, err := finishOnce(r.Context(), db, name, nil, func(ctx context.Context) (bool, error) { return true, tableclient.DropNamed(ctx, db, name) })
	return noContent(w, txops.Refuse(err))
}

func selectionOf(p *parameters) tables.Query {
	bound := func(name string) any {
		if value, given := p.text(name); given {
			return value
		}
		return nil
	}
	q := tables.Query{
		Equal: p.fieldValues("equal"), From: bound("from"), After: bound("after"), Through: bound("through"), Before: bound("before"),
		Reverse: p.flag("reverse"), Limit: p.count("limit"),
	}
	if text, given := p.text("offset"); given {
		var err error
		if q.Offset, err = strconv.Atoi(text); err != nil {
			p.fail("offset=%q is not an integer", text)
		}
	}
	q.Index, _ = p.text("index")
	q.Cursor, _ = p.text("cursor")
	return q
}

func listRecords(ctx context.Context, r tableRequest, q tables.Query, at client.Timestamp) (page any, _ error) {
	if text := tableclient.ListAtHome(ctx, r.db, at, r.table, q); text != nil {
		return encoded(text), nil
	}
	err := tableclient.ReadTable(ctx, r.db, at, r.table, func(reader txn.Reader) (err error) {
		page, err = txops.List(reader, r.table, q)
		return err
	})
	return page, err
}

func lookupOf(p *parameters) tables.Query {
	index, _ := p.text("index")
	return tables.Query{Index: index, Equal: p.fieldValues("key")}
}

func getRecord(ctx context.Context, r tableRequest, q tables.Query, at client.Timestamp) (any, error) {
	record, err := tableclient.GetAt(ctx, r.db, at, r.table, q.Index, q.Equal)
	return encoded(slices.Clip(record)), err // writeJSON appends, and the record may share its array
}

func writeRecords(op string) tableOperation {
	return func(p *parameters) func(context.Context, tableRequest) (any, error) {
		ttl, _ := p.text("ttl")
		return func(ctx context.Context, r tableRequest) (any, error) {
			return nil, tableclient.WriteRecords(ctx, r.db, txops.Op{Op: op, Table: r.table.Name(), TTL: ttl}, r.body)
		}
	}
}

func updateRecord(p *parameters) func(context.Context, tableRequest) (any, error) {
	key := p.all("key")
	ttl, _ := p.text("ttl")
	op := "table.update"
	if p.flag("replace") {
		op = txops.ReplaceFields
	}
	return func(ctx context.Context, r tableRequest) (any, error) {
		if !json.Valid(r.body) {
			return nil, invalid("the body must be a JSON object with the new fields")
		}
		return tableclient.WriteKey(ctx, r.db, txops.Op{Op: op, Table: r.table.Name(), Set: r.body, TTL: ttl}, key)
	}
}

func deleteRecord(p *parameters) func(context.Context, tableRequest) (any, error) {
	key := p.all("key")
	return func(ctx context.Context, r tableRequest) (any, error) {
		found, err := tableclient.WriteKey(ctx, r.db, txops.Op{Op: "table.delete", Table: r.table.Name()}, key)
		return map[string]json.RawMessage{"deleted": found}, err
	}
}

func deleteWhere(*parameters) func(context.Context, tableRequest) (any, error) {
	return func(ctx context.Context, r tableRequest) (any, error) {
		if !json.Valid(r.body) {
			return nil, invalid("the body must be a JSON object with the field where")
		}
		o, deleted := bodyObject(r.body), new(int64)
		scope, err := scopeOf(ctx, r.db, r.table.Name(), o)
		d := tableclient.Deletion{DB: r.db, Table: r.table, Prefix: scope.Prefix, Where: o.optional("where"), Params: paramsOf(o, o.take("params"))}
		if err = cmp.Or(o.end(), err); err == nil {
			run := func(ctx context.Context) (*int64, error) { return deleted, d.Run(ctx, func(n int64) { *deleted += n }) }
			deleted, err = finishOnce(ctx, r.db, r.table.Name(), scope.Prefix, run)
		}
		return map[string]*int64{"deleted": deleted}, err
	}
}

// maxProblems bounds the problems that a check or a repair lists.
const maxProblems = 1000

func surveyTable(survey func(*tables.Table, context.Context, tables.Runner, func(tables.Problem)) error) tableOperation {
	return func(*parameters) func(context.Context, tableRequest) (any, error) {
		return func(ctx context.Context, r tableRequest) (any, error) {
			count, listed := 0, []tables.Problem{}
			err := survey(r.table, idempotency.Without(ctx), tableclient.Runner(r.db), func(p tables.Problem) {
				count++
				if count <= maxProblems {
					listed = append(listed, p)
				}
			})
			return map[string]any{"count": count, "problems": listed}, err
		}
	}
}
