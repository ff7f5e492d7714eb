package web

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/text/recordtext"
)

// These bound the lists of an app's page. The page names the commands that print the rest.
const (
	maxErrors     = 20
	maxTasks      = 1000
	maxMigrations = 1000
)

// app is the content of app.json.
type app struct {
	Module     string                       `json:"module"`
	Unfinished bool                         `json:"unfinished"` // a deploy or a restore is under way, or has stopped early
	Outages    []string                     `json:"outages"`
	Tables     map[string]tables.Spec       `json:"tables"`
	Functions  []appFunction                `json:"functions"`
	Errors     partial[loggedError]         `json:"errors"` // the newest first
	Silent     []client.StoreID             `json:"silent"` // nodes whose errors are missing
	Later      partial[task]                `json:"later"`
	Dead       partial[task]                `json:"dead"`
	Migrations partial[appclient.Migration] `json:"migrations"`
}

// partial is a list that the page can do without, because the viewer may lack the permission or a range may be
// unavailable.
type partial[T any] struct {
	Items   []T    `json:"items"`
	More    bool   `json:"more"`    // the list was cut
	Problem string `json:"problem"` // why it could not be read
}

func partialOf[T any](items []T, limit int, err error) partial[T] {
	return partial[T]{append([]T{}, items[:min(limit, len(items))]...), len(items) > limit, messageOf(err)}
}

func messageOf(err error) string {
	if err == nil {
		return ""
	}
	return strings.TrimPrefix(err.Error(), "locus: ")
}

// appFunction is the active version of a function.
type appFunction struct {
	Name   string `json:"name"`
	Kind   string `json:"kind"`
	Paused bool   `json:"paused"` // for a trigger or a schedule
}

type loggedError struct {
	Function string         `json:"function"`
	Time     int64          `json:"time"` // Unix milliseconds
	Store    client.StoreID `json:"store"`
	Message  string         `json:"message"`
	Lines    []string       `json:"lines"` // what the call has logged, which ends with its stack
}

type task struct {
	Function string `json:"function"`
	Key      string `json:"key"`
	Due      int64  `json:"due"`   // Unix milliseconds
	Error    string `json:"error"` // of the last attempt
}

// Apps returns the handler of "/app.json". With the parameter "name" it describes that app, and without it lists the
// names of the apps. open returns a client with the viewer's permissions, and the function that releases it.
func Apps(open func(*http.Request) (*client.DB, func(), error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		db, release, err := open(r)
		var answer any
		if err == nil {
			defer release()
			answer, err = askApps(r.Context(), db, r.FormValue("name"))
		}
		if err != nil {
			keepPrivate(w.Header())
			http.Error(w, messageOf(err), http.StatusServiceUnavailable)
			return
		}
		writeJSON(w, r, answer)
	})
}

func askApps(ctx context.Context, db *client.DB, name string) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if name == "" {
		apps, err := appclient.List(ctx, db)
		return slices.AppendSeq([]string{}, maps.Keys(apps)), err
	}

	described, err := appclient.Describe(ctx, db, name)
	if err != nil {
		return nil, err
	}
	a := &app{Module: described.Hash, Tables: described.Tables, Functions: activeFunctions(&described)}
	if described.Unfinished || described.Restoring {
		a.Unfinished = true
		a.Outages = described.Outages()
	}

	ctx, cancel = context.WithTimeout(ctx, sideLimit)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() { a.Errors, a.Silent = latestErrors(ctx, db, name) })
	wg.Go(func() { a.Later = tasksOf(ctx, db.Keyspace(name), client.TaskWaiting) })
	wg.Go(func() { a.Dead = tasksOf(ctx, db.Keyspace(name), client.TaskDead) })
	wg.Go(func() {
		migrations, err := appclient.Migrations(ctx, db, name)
		a.Migrations = partialOf(migrations, maxMigrations, err)
	})
	wg.Wait()
	return a, nil
}

func activeFunctions(a *appclient.App) []appFunction {
	out := []appFunction{}
	for _, f := range a.Functions {
		if !f.Active {
			continue
		}
		shown := appFunction{Name: f.Name, Kind: f.Kind}
		for _, j := range a.Jobs {
			if j.Work == f.Name && j.Kind != client.JobOnKeys {
				shown.Kind = string(j.Kind)
				shown.Paused = j.State == client.JobPaused
			}
		}
		out = append(out, shown)
	}
	return out
}

// latestErrors returns the nodes' latest failures of each function and kind, so that a frequent error hides no
// other one.
func latestErrors(ctx context.Context, db *client.DB, name string) (partial[loggedError], []client.StoreID) {
	log, err := db.AppErrors(ctx, name)
	if err != nil {
		log = &client.FunctionLog{}
	}

	var out []loggedError
	seen := make(map[string]bool)
	for _, c := range slices.Backward(log.Calls) {
		if same := c.Function + " " + c.Error; !seen[same] {
			seen[same] = true
			message := strings.TrimPrefix(c.Error, "locus: ")
			out = append(out, loggedError{c.Function, c.Time.UnixMilli(), c.Node, message, c.Lines})
		}
	}
	return partialOf(out, maxErrors, err), log.Silent
}

// tasksOf returns the first tasks that are in a state, by key.
func tasksOf(ctx context.Context, k *client.Keyspace, state client.TaskState) partial[task] {
	var out []task
	for t, err := range k.Tasks(ctx, state == client.TaskDead) {
		if err != nil || len(out) > maxTasks {
			return partialOf(out, maxTasks, err)
		}
		if t.State == state {
			key, _ := recordtext.Tuple(t.Key)
			out = append(out, task{t.Function, key, t.Due.Time().UnixMilli(), messageOf(t.Err)})
		}
	}
	return partialOf(out, maxTasks, nil)
}
