// Command balance is a view that returns the number at a key of the keyspace mirror, and fails if that is negative.
package main

import (
	"context"
	"strconv"

	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/guest"
)

func init() {
	guest.View("balance", func(_ context.Context, r txn.Reader, key string) (int, error) {
		value, found, err := r.Get("mirror", []byte(key))
		if !found {
			return 0, err
		}
		amount, err := strconv.Atoi(string(value))
		if amount < 0 {
			return 0, guest.Error(7, "overdrawn")
		}
		return amount, err
	}, guest.Keyspaces("mirror"))
}

func main() {}
