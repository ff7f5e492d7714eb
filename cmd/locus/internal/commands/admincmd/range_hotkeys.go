package admincmd

import (
	"fmt"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// hotKeysJSON is the result of "range hot --by-key" in --output json.
type hotKeysJSON struct {
	Busiest   []busyKeyJSON      `json:"busiest"`
	Contended []contendedKeyJSON `json:"contended"`
	Silent    []client.StoreID   `json:"silent_stores,omitempty"`
}

type hotKeyJSON struct {
	Keyspace string         `json:"keyspace"`
	Key      string         `json:"key"`
	Range    client.RangeID `json:"range"`
	Store    client.StoreID `json:"store"`
}

type busyKeyJSON struct {
	hotKeyJSON
	Requests float64 `json:"requests_per_second"`
}

type contendedKeyJSON struct {
	hotKeyJSON
	Conflicts float64 `json:"conflicts_per_second"`
	Waits     float64 `json:"waits_per_second"`
	Waiting   float64 `json:"wait_seconds_per_second"`
}

// writeHotKeys prints the first limit keys of each list, or all if limit is 0.
func writeHotKeys(env *cli.Env, hot client.HotKeys, limit int) error {
	if limit > 0 {
		hot.Busiest, hot.Contended = hot.Busiest[:min(limit, len(hot.Busiest))], hot.Contended[:min(limit, len(hot.Contended))]
	}
	j := hotKeysJSON{[]busyKeyJSON{}, []contendedKeyJSON{}, hot.Silent}
	busiest := output.NewTable("busiest key", "keyspace", ">range", ">store", ">requests/s")
	for _, k := range hot.Busiest {
		key := env.Keys().Text(k.Key)
		j.Busiest = append(j.Busiest, busyKeyJSON{hotKeyJSON{k.Keyspace, key, k.Range, k.Store}, k.Requests})
		busiest.Row(key, k.Keyspace, fmt.Sprintf("%d", k.Range), fmt.Sprintf("%d", k.Store), output.Count(uint64(k.Requests)))
	}
	contended := output.NewTable("contended key", "keyspace", ">range", ">store", ">conflicts/s", ">waits/s", ">waiting")
	for _, k := range hot.Contended {
		key, waiting := env.Keys().Text(k.Key), k.WaitTime.Seconds()
		j.Contended = append(j.Contended, contendedKeyJSON{hotKeyJSON{k.Keyspace, key, k.Range, k.Store}, k.Conflicts, k.Waits, waiting})
		contended.Row(key, k.Keyspace, fmt.Sprintf("%d", k.Range), fmt.Sprintf("%d", k.Store),
			fmt.Sprintf("%.1f", k.Conflicts), fmt.Sprintf("%.1f", k.Waits), fmt.Sprintf("%.2f", waiting))
	}
	if env.JSON() {
		return output.JSON(env.Out, j)
	}
	for _, store := range hot.Silent {
		fmt.Fprintf(env.Err, "the keys of store %d are missing: it did not answer, or runs an earlier release\n", store)
	}
	if len(hot.Busiest) == 0 {
		fmt.Fprintln(env.Out, "no key has been busy lately")
	} else if err := busiest.Write(env.Out, ""); err != nil {
		return err
	}
	fmt.Fprintln(env.Out)
	if len(hot.Contended) == 0 {
		return env.Println("no key has had conflicts or waits lately")
	}
	return contended.Write(env.Out, "")
}
