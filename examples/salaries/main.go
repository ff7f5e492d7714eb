// Command salaries lets an analyst compute mean salaries by department, without being able to read any salary. It runs a
// node of Locus in this process, with TLS and permissions.
//
//	go run ./examples/salaries
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/internal/tryout"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/udf"
)

type employee struct {
	Department string `json:"department"`
	Salary     int64  `json:"salary"`
}

// The people and their salaries are made up.
var employees = map[string]employee{
	"ada": {"engineering", 98000}, "ben": {"engineering", 87000}, "cho": {"engineering", 105000}, "dev": {"engineering", 90000},
	"eva": {"sales", 61000}, "fay": {"sales", 72000}, "gus": {"sales", 65000},
	"hal": {"legal", 120000},
}

// options are the function's argument.
type options struct {
	MinGroup int64 `json:"min_group"` // departments with fewer people are left out
}

type total struct{ People, Salaries int64 }

// totals is the accumulator. Only the result leaves the cluster, so it may contain small departments.
type totals struct {
	Options     options
	Departments map[string]total
}

func (t totals) add(department string, more total) {
	sum := t.Departments[department]
	t.Departments[department] = total{sum.People + more.People, sum.Salaries + more.Salaries}
}

var meanSalary = udf.Range("mean-salary", udf.Aggregate[options, totals, map[string]int64]{
	Init: func(o options) (totals, error) { return totals{o, map[string]total{}}, nil },
	Add: func(_ context.Context, t totals, records udf.Batch) (totals, error) {
		for _, value := range records.All() {
			var e employee
			if err := json.Unmarshal(value, &e); err != nil {
				return t, err
			}
			t.add(e.Department, total{1, e.Salary})
		}
		return t, nil
	},
	Merge: func(a, b totals) (totals, error) {
		for department, more := range b.Departments {
			a.add(department, more)
		}
		return a, nil
	},
	Result: func(t totals) (map[string]int64, error) {
		means := map[string]int64{}
		for department, sum := range t.Departments {
			if sum.People >= t.Options.MinGroup {
				means[department] = sum.Salaries / sum.People
			}
		}
		return means, nil
	},
})

// prepare does the administrator's part, and returns the analyst's token.
func prepare(ctx context.Context, admin *client.DB) string {
	staff := tryout.Keyspace(ctx, admin, "staff", client.KeyspaceOptions{})
	for name, e := range employees {
		tryout.Must(staff.Put(ctx, []byte(name), tryout.Must(json.Marshal(e))))
	}
	// Without Exact the analyst could subtract the means of two spans that differ by one person. Without Argument she could
	// ask for groups of one.
	tryout.Must(admin.Auth().CreateUser(ctx, "analyst", client.Grant{
		Permission: client.PermissionExecute, Function: "mean-salary", Keyspace: "staff", Exact: true, Argument: []byte(`{"min_group":3}`),
	}))
	return tryout.Must(admin.Auth().CreateToken(ctx, "analyst", 0)).Secret
}

func analyze(ctx context.Context, c *locustest.Cluster) {
	db := tryout.Must(client.Open(ctx, client.Options{
		Addrs: c.Addrs(), TLSFiles: client.TLSFiles{CA: c.CA()}, Token: client.StaticToken(prepare(ctx, c.DB)),
	}))
	defer db.Close()
	staff, mean := db.Keyspace("staff"), client.NewRangeFunc[options, map[string]int64]("mean-salary")

	means := tryout.Must(mean.Run(ctx, staff.All(), options{MinGroup: 3}))
	for _, department := range slices.Sorted(maps.Keys(means)) {
		fmt.Printf("%s: %d\n", department, means[department])
	}

	_, err := staff.Get(ctx, []byte("hal"))
	report("reading a record", err)
	_, err = mean.Run(ctx, staff.Prefix([]byte("h")), options{MinGroup: 3})
	report("another span", err)
	_, err = mean.Run(ctx, staff.All(), options{MinGroup: 1})
	report("another argument", err)
}

func report(attempt string, err error) {
	if denied, ok := errors.AsType[*client.DeniedError](err); ok {
		fmt.Printf("%s is refused: it needs %s\n", attempt, denied.Needs)
	} else {
		fmt.Printf("%s was not refused: %v\n", attempt, err)
	}
}

func main() { tryout.RunWithPermissions(analyze, meanSalary) }
