// Command airports joins flights with their airports, and writes the mean delay of the flights to each city into a keyspace. It
// runs a node of Locus in this process.
//
//	go run ./examples/airports [FILE]
//
// FILE is CSV with the columns destination and delay. Without it the command reads the 100,000 flights of examples/flights.
package main

import (
	"context"
	"fmt"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/internal/tryout"
)

func delays(ctx context.Context, db *client.DB) {
	flights := tryout.CSV(ctx, db, "flights", tryout.File("examples/flights/data/flights-100k.csv.gz"), "destination", "delay:number")
	airports := tryout.CSV(ctx, db, "airports", tryout.Bundled("examples/airports/data/airports.csv.gz"), "iata", "city", "state")
	cities := tryout.Keyspace(ctx, db, "cities", client.KeyspaceOptions{})

	// The airports are sent to every node that has flights. The rows go from there into the keyspace, and never pass the client.
	job := tryout.Must(db.QueryInto(ctx, flights.All(), client.Query{
		Joins:      []client.Join{{Span: airports.All(), As: "a", On: "destination == a.iata"}},
		GroupBy:    []string{"a.state as state", "a.city as city"},
		Aggregates: []string{"count() as flights", "mean(delay) as delay"},
	}, cities, "{state}/{city}"))
	fmt.Println(tryout.Finish(ctx, job).Visited, "cities were written. These are in New York State:")

	// The rows are ordinary records in the order of their keys, so a prefix selects a state.
	for city, err := range cities.Scan(ctx, cities.Prefix([]byte("NY/"))) {
		fmt.Printf("%s = %s\n", tryout.Must(city, err).Key, city.Value)
	}
}

func main() { tryout.Run(delays) }
