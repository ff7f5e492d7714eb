package locustpcc

import (
	"context"
	_ "embed"
	"errors"
	"fmt"

	"github.com/locuskv/locus/bench/tpcc"
	"github.com/locuskv/locus/bench/tpcc/app"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// module is bench/tpcc/guest, built by examples/rebuild.sh.
//
//go:embed tpcc.wasm
var module []byte

// Procedures returns the native procedures and views, which nodes need for the forms tpcc.Native and tpcc.Grouped.
func Procedures() (all []udf.Function) {
	unknownItem := udf.Error(app.CodeUnknownItem, app.ErrUnknownItem.Error())
	for _, kind := range app.Kinds {
		name := procedureName(tpcc.Native, kind)
		grouped := procedureName(tpcc.Grouped, kind)
		if kind.ReadOnly() {
			all = append(all,
				udf.View(name, app.View(), udf.Raw(), udf.Keyspaces(app.Keyspaces...)),
				udf.View(grouped, app.GroupedView(), udf.Raw(), udf.Keyspaces(app.Groups)))
		} else {
			all = append(all,
				udf.Procedure(name, app.Procedure(unknownItem), udf.Raw(), udf.Keyspaces(app.Keyspaces...)),
				udf.Inline(udf.Procedure(grouped, app.GroupedProcedure(unknownItem),
					udf.Raw(), udf.Keyspaces(app.Groups))))
		}
	}
	return all
}

func procedureName(form tpcc.Form, kind app.Kind) string {
	return "tpcc-" + string(form) + "-" + string(kind)
}

// prepareProcedures makes sure that the cluster has the procedures that the rows call.
func prepareProcedures(ctx context.Context, db *client.DB, o *tpcc.Options) error {
	for _, form := range []tpcc.Form{tpcc.Native, tpcc.Grouped} {
		if !uses(o, form) {
			continue
		}
		if _, err := db.DescribeFunction(ctx, procedureName(form, app.NewOrder)); err != nil {
			return fmt.Errorf("the form %s needs nodes of this release that were started with --bench-functions: %w", form, err)
		}
	}
	for _, form := range []tpcc.Form{tpcc.Guest, tpcc.GroupedGuest} {
		if !uses(o, form) {
			continue
		}
		o.Logf("registering the WebAssembly procedures of the form %s", form)
		for _, kind := range app.Kinds {
			if _, err := db.RegisterFunction(ctx, procedureName(form, kind), module); err != nil {
				return fmt.Errorf("registering the procedure for %s: %w", kind, err)
			}
		}
	}
	return nil
}

// call runs a request as a procedure or, if it only reads, as a view.
func (s *store) call(ctx context.Context, form tpcc.Form, home txn.Key, r *app.Request) (*app.Response, error) {
	f := client.NewFunc[[]byte, []byte](procedureName(form, r.Kind), client.Raw)
	result, err := f.Call(ctx, s.tables[home.Keyspace].Home(home.Key), app.Encode(r))
	if e := new(client.FunctionError); errors.As(err, &e) && e.Code == app.CodeUnknownItem {
		return nil, app.ErrUnknownItem
	} else if err != nil {
		return nil, err
	}
	response := new(app.Response)
	return response, app.Decode(result, response)
}

// homeOf returns the busiest key that a request writes, or else a key of the table that it uses most.
func homeOf(r *app.Request) txn.Key {
	switch r.Kind {
	case app.NewOrder:
		return app.Key(app.Districts, r.Warehouse, r.District)
	case app.Payment:
		return app.TotalKey(app.Warehouses, r.Warehouse)
	case app.Delivery:
		return app.Key(app.NewOrders, r.Warehouse)
	case app.OrderStatus:
		return app.Key(app.Orders, r.Warehouse, r.District)
	}
	return app.Key(app.Stocks, r.Warehouse)
}
