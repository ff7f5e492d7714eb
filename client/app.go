package client

import (
	"context"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/calltrace"
	"github.com/locuskv/locus/internal/structures/appdef"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
)

// App is the target of calls to the functions of an app. DB.App makes it.
type App struct {
	db   *DB
	name string
}

// App returns a target for Func.Call, Func.Later and Func.Subscribe, without any I/O. With this target, a function is
// named as it is within the app, such as "reserve", and its home follows from its argument. Calling "tickets:reserve"
// on the *DB has the same effect.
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
	pure      bool // a pure function has no home
}

// withHome calls send with the full name of a function and its target. For a function of an app, that target is the
// home that the argument names. Nodes refuse any other home before they run anything, so a cached rule can be used
// until a call is refused.
func withHome(
	ctx context.Context, t Target, f appFunction, argument []byte, send func(function string, t Target) error,
) error {
	if noTarget(t) {
		return send(f.name, t)
	}
	if a, ok := t.(interface{ fullName(string) string }); ok {
		f.name = a.fullName(f.name)
	}

	// Only a valid call of an app's function needs a home, and only if the caller has not chosen a key or a home.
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
		calltrace.From(ctx).Partitioned(rule.partition.Name)
		return send(f.name, Home{db.Keyspace(app), home})
	}

	// Try the cached rule first. Any outcome other than a refusal is final.
	var refusal error
	cached, wasCached := db.homeRules.Load(f)
	if wasCached {
		refusal = try(cached.(homeRule))
		switch refusal.(type) { // not errors.As, because an *AmbiguousError that wraps a refusal must not be retried
		case *InvalidArgumentError, *DeniedError:
		default:
			return refusal
		}
	}

	// The rule is unknown or may be outdated. A refusal stands unless the lookup finds a different rule.
	rule, err := db.lookUpHomeRule(ctx, f)
	refusalStands := wasCached && (err != nil || cached == rule)
	if refusalStands {
		return refusal
	}
	if err != nil {
		return err
	}
	db.homeRules.Store(f, rule)
	return try(rule)
}

// lookUpHomeRule asks the cluster where a function runs. It also records whether the function is a view.
func (db *DB) lookUpHomeRule(ctx context.Context, f appFunction) (rule homeRule, _ error) {
	m, err := call(ctx, db, true, rpc(service.ListFunctions, &locuspb.ListFunctionsRequest{Name: f.name}))
	if err != nil {
		return rule, public(err, nil)
	}

	for _, info := range m.Functions {
		isWantedVersion := info.Version == f.version || f.version == 0 && info.Active
		if info.Name == f.name && isWantedVersion {
			db.noteReadOnly(f, info.Kind == "view")
			rule.pure = info.Kind == "pure"
			err = rule.partition.UnmarshalText([]byte(info.Partition))
			return rule, err
		}
	}
	return rule, &FunctionNotFoundError{Name: f.name, Version: f.version}
}
