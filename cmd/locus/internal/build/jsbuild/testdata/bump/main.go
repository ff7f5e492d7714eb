// Command bump is the Go guest that BenchmarkCallOnKey compares with the function of the same name in main.ts.
package main

import (
	"context"
	"encoding/json"

	"github.com/locuskv/locus/udf/guest"
)

type flight struct {
	N           int    `json:"n"`
	Date        string `json:"date"`
	Origin      string `json:"origin"`
	Destination string `json:"destination"`
	Delay       int    `json:"delay"`
	Distance    int    `json:"distance"`
}

func init() {
	guest.ReadWrite("bump", func(_ context.Context, tx guest.Tx, by int) (int, error) {
		var f flight
		value, _, err := tx.Get(tx.Call().Key)
		if err == nil {
			err = json.Unmarshal(value, &f)
		}
		if err != nil {
			return 0, err
		}
		f.N += by
		if value, err = json.Marshal(f); err != nil {
			return 0, err
		}
		return f.N, tx.Put(tx.Call().Key, value)
	})
}

func main() {}
