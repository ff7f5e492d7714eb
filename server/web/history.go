package web

import (
	"context"
	"encoding/json"
	"math"
	"net/http"
	"time"

	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/server/history"
)

// series is an element of history.json: the samples of one node as columns, the oldest first.
type series struct {
	Store    uint64    `json:"store"`
	Silent   bool      `json:"silent"`
	Age      []float64 `json:"age"`      // seconds since the end of the interval
	Length   []float64 `json:"length"`   // seconds
	Requests []float64 `json:"requests"` // per second
	P50      []float64 `json:"p50"`      // seconds; 0: no request was timed
	P99      []float64 `json:"p99"`
	Stalled  []float64 `json:"stalled"` // the share of the interval, from 0 to 1
	Disk     []uint64  `json:"disk"`    // bytes
	Memory   []uint64  `json:"memory"`  // bytes
}

// History returns the handler of "/history.json", which has the data of the graphs. It is the same for all users.
func History(collect func(context.Context) []history.Series) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		out := lists.Map(collect(r.Context()), func(s history.Series) series { return seriesOf(s, time.Now()) })
		writeJSON(w, r, out)
	})
}

func seriesOf(in history.Series, now time.Time) series {
	out := series{Store: uint64(in.Store), Silent: in.Silent}
	short := func(x float64) float64 { return math.Round(x*1000) / 1000 }
	for _, s := range in.Samples {
		length := max(s.Length, time.Millisecond).Seconds()
		out.Age = append(out.Age, short(now.Sub(s.End).Seconds()))
		out.Length = append(out.Length, short(length))
		out.Requests = append(out.Requests, short(float64(s.Requests)/length))
		out.P50 = append(out.P50, s.P50.Round(time.Microsecond).Seconds())
		out.P99 = append(out.P99, s.P99.Round(time.Microsecond).Seconds())
		out.Stalled = append(out.Stalled, short(min(1, s.Stalled.Seconds()/length)))
		out.Disk = append(out.Disk, s.DiskBytes)
		out.Memory = append(out.Memory, s.MemoryBytes)
	}
	return out
}

// writeJSON sends an answer that is made for one request.
func writeJSON(w http.ResponseWriter, r *http.Request, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	keepPrivate(w.Header())
	w.Header().Set("Content-Type", "application/json")
	writePacked(w, r, body, pack(body))
}
