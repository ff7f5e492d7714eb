// Command tickets is an app that uses every part of package app.
package main

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/guest"
	"github.com/locuskv/locus/udf/guest/app"
)

type Seat struct {
	ID    int    `json:"id"`
	Price int    `json:"price"`
	Buyer string `json:"buyer,omitempty"`
}

func (s *Seat) Validate() error {
	if s.ID <= 0 {
		return errors.New("id: it must be positive")
	}
	return nil
}

type Order struct {
	Items map[string]int `json:"items,omitempty"`

	Tenant string `json:"tenant"`
	ID     string `json:"id"`
	To     string `json:"to,omitempty"`
}

// Account is an argument whose decoding and validation can change its partition.
type Account struct {
	Tenant Trimmed
	Org    *struct{ ID uint16 }
}

type Trimmed string

func (t *Trimmed) UnmarshalText(text []byte) error {
	*t = Trimmed(strings.TrimSpace(string(text)))
	return nil
}

func (a *Account) Validate() error {
	a.Tenant = Trimmed(strings.ToLower(string(a.Tenant)))
	if a.Org != nil {
		a.Org.ID = max(a.Org.ID, 1)
	}
	return nil
}

func tenantOf(_ context.Context, _ txn.Reader, a Account) (Trimmed, error) { return a.Tenant, nil }

// Loose and Embedded have their partition where reflection on fields does not find it.
type Loose map[string]string

func (l Loose) Validate() error {
	l["tenant"] = strings.ToLower(l["tenant"])
	return nil
}

type Embedded struct {
	Inner struct {
		Tenant string `json:"tenant,omitempty"`
	} `json:",embed"`
}

func (e *Embedded) Validate() error {
	e.Inner.Tenant = strings.TrimPrefix(strings.ToLower(e.Inner.Tenant), "none")
	return nil
}

func accept[T any](context.Context, txn.Reader, T) (bool, error) { return true, nil }

func init() {
	app.View("loose", app.Options{Partition: "tenant"}, accept[Loose])
	app.View("blind", app.Options{Partition: "tenant"}, accept[Seat])
	app.View("embedded", app.Options{Partition: "tenant"}, accept[Embedded])
	app.View("own", app.Options{Partition: "tenant", Shared: []string{"counts"}}, tenantOf)
	app.View("wide", app.Options{Partition: "tenant", Unconfined: true}, tenantOf)
	app.View("org", app.Options{Partition: "org.id:integer"}, tenantOf)
}

type Chore struct {
	ID   int  `json:"id"`
	Done bool `json:"done"`
}

var (
	seats = app.NewTable[Seat]("seats", app.Definition{
		Key: []string{"id:integer"}, Indexes: []app.Index{{Name: "byBuyer", Fields: []string{"buyer:string?"}}}, Required: []string{"price"},
	})
	orders = app.NewTable[Order]("orders", app.Definition{Key: []string{"tenant:string", "id:string"}, Partition: "tenant", TTL: "30d"})
	chores = app.NewTable[Chore]("chores", app.Definition{
		Key: []string{"id:integer"}, Indexes: []app.Index{{Name: "byDone", Fields: []string{"done:bool?"}}},
	})
	mail   = app.NewQueue[string]("mail")
	counts = app.NewCounter("counts")
)

func init() {
	app.Procedure("reserve", app.Options{}, reserve)
	app.Procedure("release", app.Options{Internal: true}, func(_ context.Context, tx txn.Tx, id int) (Seat, error) {
		return seats.Update(tx, map[string]any{"buyer": nil}, id)
	})
	app.Procedure("tick", app.Options{}, func(_ context.Context, tx txn.Tx, left int) (_ int, err error) {
		if left > 1 {
			err = app.Later(tx, "tick", left-1, time.Second)
		}
		return left, errors.Join(err, counts.Add(tx, 1, "ticks"))
	})
	app.Procedure("buy", app.Options{Partition: "tenant", Shared: []string{"seats"}}, func(_ context.Context, tx txn.Tx, o Order) (any, error) {
		if o.To != "" {
			o.Tenant = o.To
		}
		return nil, orders.Insert(tx, o)
	})
	app.Procedure("reopen", app.Options{}, func(_ context.Context, tx txn.Tx, id int) (int, error) {
		if err := chores.Put(tx, Chore{ID: id}); err != nil {
			return 0, err
		}
		return chores.Count(tx, app.Query{Index: "byDone", Equal: []any{false}})
	})
	app.Procedure("visit", app.Options{}, func(_ context.Context, tx txn.Tx, text string) (int, error) {
		id, _ := strconv.ParseFloat(text, 64)
		return 0, counts.Add(tx, 1, id)
	})
	app.Procedure("tour", app.Options{}, tour)
	app.View("mine", app.Options{}, func(ctx context.Context, tx txn.Reader, _ any) (ids []int, err error) {
		for seat, err := range seats.Scan(tx, app.Query{Index: "byBuyer", Equal: []any{guest.CallInfo(ctx).Caller}}) {
			if err != nil {
				return nil, err
			}
			ids = append(ids, seat.ID)
		}
		return ids, nil
	})
	app.View("scan", app.Options{}, scan)
	app.View("count", app.Options{}, func(_ context.Context, tx txn.Reader, name string) (int64, error) { return counts.Get(tx, name) })
	app.Trigger("tally", seats, app.Options{}, func(_ context.Context, tx txn.Tx, c app.Change[Seat]) error {
		return counts.Add(tx, sold(c.Value)-sold(c.Previous), "sold")
	})
	app.Schedule("nightly", "0 3 * * *", func(_ context.Context, tx txn.Tx) error { return counts.Add(tx, 1, "nights") })
}

func reserve(_ context.Context, tx txn.Tx, order Seat) (*Seat, error) {
	seat, err := seats.Get(tx, order.ID)
	if err != nil {
		return nil, err
	} else if seat == nil || seat.Buyer != "" {
		return nil, guest.ErrorWithData(1, "the seat is not free", map[string]int{"id": order.ID})
	}
	seat.Buyer = order.Buyer
	return seat, errors.Join(seats.Put(tx, *seat), mail.Enqueue(tx, "To "+order.Buyer, 0), app.Later(tx, "release", order.ID, 10*time.Minute))
}

// scan returns the number of chores that a query selects, and the ID of the last.
func scan(_ context.Context, tx txn.Reader, q app.Query) (found [2]int, _ error) {
	for chore, err := range chores.Scan(tx, q) {
		if err != nil {
			return found, err
		}
		found = [2]int{found[0] + 1, chore.ID}
	}
	return found, nil
}

// countBefore passes on a bound that its caller may have left empty.
func countBefore(_ context.Context, tx txn.Reader, id *int) (int, error) {
	return chores.Count(tx, app.Query{Before: id})
}

func init() { app.View("countBefore", app.Options{}, countBefore) }

// tour uses the operations that the other functions do not.
func tour(_ context.Context, tx txn.Tx, _ any) ([]any, error) {
	err1 := orders.WithTTL(1500*time.Microsecond).Insert(tx, Order{Tenant: "t", ID: "1"})
	refusal, _ := errors.AsType[*app.Refusal](orders.Insert(tx, Order{Tenant: "t", ID: "1"}))
	many, err2 := orders.GetMany(tx, []any{"t", "1"}, []any{"t", "2"})
	n, err3 := orders.Count(tx, app.Query{Equal: []any{"t"}})
	for _, item := range []string{"tea", "cake"} {
		order, err := orders.ReplaceFields(tx, map[string]any{"items": map[string]int{item: 1}}, "t", "1")
		if err != nil || len(order.Items) != 1 || order.Items[item] != 1 {
			return nil, errors.Join(err, errors.New("the items were not replaced"))
		}
	}
	deleted, err4 := orders.Delete(tx, "t", "1")
	return []any{refusal.Code, many, n, deleted}, errors.Join(err1, err2, err3, err4)
}

func sold(s *Seat) int64 {
	if s == nil || s.Buyer == "" {
		return 0
	}
	return 1
}

func main() {}
