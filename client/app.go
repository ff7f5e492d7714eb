package client

import (
	"context"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/structures/appdef"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
)

// App is the target of calls to the functions of an app. DB.App makes it.
type App struct {
	db   *DB
	name string
}

// App returns a target for Func.Call, Func.Later and Func.Subscribe, without any I/O. The function has its name within the
// app, such as "reserve", and its home follows from its argument. Calling "tickets:reserve" on the *DB is the same.
func (db *DB) App(name string) App { return App{db, name} }

func (a App) target() (*DB, *Keyspace, []byte) { return a.db, nil, nil }

func (a App) fullName(function string) string { return appfmt.Name(a.name, function) }

// appFunction is a version of an app's function. Version 0 is the active one.
type appFunction struct {
	name    string
	version uint32
}

// homeRule says where an appFunction runs.
type homeRule struct {
	partition tables.Field
	pure      bool // it has no home
}

// withHome calls send with the full name of a function and its target, which for an app's function is the home that the
// argument names. Nodes refuse any other home before they run anything, so a cached rule is good until a call is refused.
func withHome(ctx context.Context, t Target, f appFunction, argument []byte, send func(function string, t Target) error) error {
	if noTarget(t) {
		return send(f.name, t)
	}
	if a, ok := t.(interface{ fullName(string) string }); ok {
		f.name = a.fullName(f.name)
	}
	db, ks, _ := t.target()
	app, _, inApp := appfmt.Split(f.name)
	if !inApp || db == nil || ks != nil || checkFunction(f.name) != nil {
		return send(f.name, t)
	}
	try := func(rule homeRule) error {
		if rule.pure {
			return send(f.name, db)
		}
		home, err := appdef.Home(rule.partition, argument)
		if err != nil {
			return &InvalidArgumentError{Reason: "function " + f.name + ": " + err.Error()}
		}
		return send(f.name, Home{db.Keyspace(app), home})
	}
	var refusal error
	cached, ok := db.homeRules.Load(f)
	if ok {
		switch refusal = try(cached.(homeRule)); refusal.(type) { // an *AmbiguousError that wraps a refusal is not one
		case *InvalidArgumentError, *DeniedError:
		default:
			return refusal
		}
	}
	rule, err := db.lookUpHomeRule(ctx, f)
	switch {
	case ok && (err != nil || cached == rule):
		return refusal
	case err != nil:
		return err
	}
	db.homeRules.Store(f, rule)
	return try(rule)
}

func (db *DB) lookUpHomeRule(ctx context.Context, f appFunction) (rule homeRule, _ error) {
	m, err := call(ctx, db, true, rpc(service.ListFunctions, &locuspb.ListFunctionsRequest{Name: f.name}))
	if err != nil {
		return rule, public(err, nil)
	}
	for _, i := range m.Functions {
		if i.Name == f.name && (i.Version == f.version || f.version == 0 && i.Active) {
			db.noteReadOnly(f, i.Kind == "view")
			rule.pure, err = i.Kind == "pure", rule.partition.UnmarshalText([]byte(i.Partition))
			return rule, err
		}
	}
	return rule, &FunctionNotFoundError{Name: f.name, Version: f.version}
}
