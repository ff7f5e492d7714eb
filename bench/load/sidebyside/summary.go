package sidebyside

import (
	"math"
	"slices"
)

// Summary has the ratios of Locus to a peer for a workload and a number of clients, over all numbers of ranges, value
// sizes and key distributions that were measured.
type Summary struct {
	Name string  `json:"name"`
	Rows int     `json:"rows"`
	Min  float64 `json:"ratio_min"`
	Mean float64 `json:"ratio_geometric_mean"`
	Max  float64 `json:"ratio_max"`
}

// summarize skips rows in which the peer completed nothing, because they have no ratio. A rate of zero for Locus counts.
func summarize(rows []Result, peer func(Result) (Side, float64)) []Summary {
	var names []string
	ratios := make(map[string][]float64)
	for _, r := range rows {
		side, ratio := peer(r)
		if side.Rate == 0 {
			continue
		}
		name := Row{Workload: r.Workload, Clients: r.Clients}.Name()
		if ratios[name] == nil {
			names = append(names, name)
		}
		ratios[name] = append(ratios[name], ratio)
	}
	out := []Summary{}
	for _, name := range names {
		all := ratios[name]
		s := Summary{Name: name, Rows: len(all), Min: slices.Min(all), Mean: 1, Max: slices.Max(all)}
		for _, ratio := range all {
			s.Mean *= math.Pow(ratio, 1/float64(len(all)))
		}
		out = append(out, s)
	}
	return out
}
