//go:build integration

package e2e

import (
	"fmt"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/udf/guest/app"
)

func TestGoAppsGuide(t *testing.T) {
	w := newWalkthrough(t, "go-apps.md")
	root, err := filepath.Abs("../../../..")
	require.NoError(t, err)
	w.env = append(w.env, "LOCUS="+root, "GOWORK=")

	w.follow(func(language, code string) {
		switch {
		case language == "text":
			save(t, w.dir, "tests.txt", code)
		case strings.HasPrefix(code, "package main"):
			save(t, w.dir, "main.go", code)
			save(t, w.dir, "methods.go", methodsProcedure(t, w.page))
		case strings.HasPrefix(code, "func TestShip("):
			const file = "clustertest/app_test.go"
			text := regexp.MustCompile(`(?ms)^func Test.*?^}\n`).ReplaceAllLiteralString(w.read(file), code)
			require.Contains(t, text, code)
			save(t, w.dir, file, strings.NewReplacer(`"errors"`, "", `"slices"`, "").Replace(text))
		default:
			save(t, w.dir, "main.go", w.read("main.go")+code)
		}
	})

	const first = `{"tenant":"acme","id":1,"code":"A1","carrier":"post"}`
	const second = `{"tenant":"acme","id":2,"code":"B2","carrier":"rail"}`
	want := fmt.Sprintf(`{
		"Get": %[1]s, "GetBy": %[1]s, "GetMany": [%[1]s, null], "GetManyBy": [%[1]s],
		"Insert": null, "Put": null, "WithTTL": null, "Update": %[2]s, "ReplaceFields": %[2]s, "Delete": true,
		"List": {"records": [%[1]s]}, "Scan": [%[1]s], "All": [%[1]s], "Count": 1
	}`, first, second)
	require.JSONEq(t, want, w.run("locus fn call depot:methods"))

	checkCursors(t, w.DB.App("depot"))
}

// methodsSource is a file of the app, with %s in place of the statements that record the results of the methods.
const methodsSource = `package main

import (
	"context"
	"iter"
	"time"

	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/guest/app"
)

// outcome returns the first result of a method, and panics if the method has failed.
func outcome(results ...any) any {
	if err, failed := results[len(results)-1].(error); failed {
		panic(err)
	}
	rows, isSequence := results[0].(iter.Seq2[Parcel, error])
	if !isSequence {
		return results[0]
	}
	var all []any
	for row, err := range rows {
		all = append(all, outcome(row, err))
	}
	return all
}

func init() {
	app.Procedure("methods", app.Options{}, func(_ context.Context, tx txn.Tx, _ any) (map[string]any, error) {
		p := Parcel{Tenant: "acme", ID: 2, Code: "B2"}
		set := map[string]any{"carrier": "rail"}
		q := app.Query{Equal: []any{"acme"}}
		got := make(map[string]any)
		%s
		return got, nil
	})
}
`

// methodsProcedure returns the source of a procedure that makes the calls in the page's table of methods. It checks
// that the table has all methods of the SDK.
func methodsProcedure(t *testing.T, page string) string {
	var statements strings.Builder
	for _, cell := range regexp.MustCompile("(?m)^\\| `[^|]+").FindAllString(page, -1) {
		for _, call := range regexp.MustCompile("`((\\w+)[^`]+)`").FindAllStringSubmatch(cell, -1) {
			fmt.Fprintf(&statements, "got[%q] = outcome(parcels.%s)\n", call[2], call[1])
		}
	}
	for method := range reflect.TypeFor[app.Table[any]]().Methods() {
		require.Contains(t, statements.String(), "parcels."+method.Name+"(")
	}
	return fmt.Sprintf(methodsSource, &statements)
}

// checkCursors reads a tenant's 25 parcels in two pages.
func checkCursors(t *testing.T, depot client.App) {
	ship := client.NewFunc[map[string]any, int]("ship")
	for id := range 25 {
		_, err := ship.Call(t.Context(), depot, map[string]any{"tenant": "zeta", "id": id, "code": fmt.Sprint(id)})
		require.NoError(t, err)
	}

	browse := client.NewFunc[map[string]string, app.Page[struct{ ID int }]]("browse")
	page, err := browse.Call(t.Context(), depot, map[string]string{"tenant": "zeta"})
	require.NoError(t, err)
	require.Len(t, page.Records, 20)

	page, err = browse.Call(t.Context(), depot, map[string]string{"tenant": "zeta", "cursor": page.Next})
	require.NoError(t, err)
	require.Equal(t, []struct{ ID int }{{20}, {21}, {22}, {23}, {24}}, page.Records)
	require.Empty(t, page.Next)
}

func TestSlowCallsGuide(t *testing.T) {
	w := newWalkthrough(t, "slow-calls.md")
	w.inTypeScriptProject("billing")

	// A later example replaces the declarations with the same names.
	declaration := regexp.MustCompile(`(?ms)^((?:export )?const \w+ = ).*?;\n`)
	source := ""
	w.follow(func(_, code string) {
		if source == "" {
			source = code
		}
		for _, d := range declaration.FindAllStringSubmatch(code, -1) {
			source = regexp.MustCompile(`(?ms)^`+d[1]+`.*?;\n`).ReplaceAllLiteralString(source, d[0])
		}
		save(t, w.dir, "main.ts", source)
		w.run("npm run --silent check")
	})

	const rows = `[{"tenant":"acme","id":7,"payer":7}, {"tenant":"acme","id":301,"payer":7}]`
	require.JSONEq(t, rows, w.run(`locus fn call billing:owed '{"tenant":"acme","payer":7}'`))
}

func TestStandaloneGuide(t *testing.T) {
	w := newWalkthrough(t, "standalone.md")
	w.inTypeScriptProject("hotel")
	inn := appguest.Module(`{"tables": [{"name": "guests", "key": ["id:integer"]}], "functions": [{"name": "do"}]}`)
	require.NoError(t, locustest.Deploy(t.Context(), w.DB, "inn", inn))

	w.follow(func(_, code string) {
		save(t, w.dir, "main.ts", code)
		w.run("npm run --silent check")
	})

	require.JSONEq(t, `{"id":1,"name":"ann"}`, w.run("locus table get inn:guests 1"))
	require.Regexp(t, `laundry +1 `, w.run("locus queue list"))
}
