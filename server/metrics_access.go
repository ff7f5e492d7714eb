package server

import (
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"github.com/locuskv/locus/api"
	httpdoor "github.com/locuskv/locus/server/doors/http"
	"github.com/locuskv/locus/server/internal/auth/policy"
)

// metricsOfUsers returns a handler that serves each user the samples that the RPCs would show it too.
// REQUIRES: it is behind Door.Guard.
func metricsOfUsers(all prometheus.Gatherer) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		u, err := httpdoor.CallerOf(r).(doorCaller).User()
		if err != nil { // the credentials have ended since the guard checked them
			http.Error(w, err.Error(), http.StatusUnauthorized)
			return
		}
		visible := prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
			families, err := all.Gather()
			for _, f := range families {
				f.Metric = slices.DeleteFunc(f.Metric, func(m *dto.Metric) bool { return hiddenSample(u, m) })
			}
			return slices.DeleteFunc(families, func(f *dto.MetricFamily) bool { return len(f.Metric) == 0 }), err
		})
		promhttp.HandlerFor(visible, promhttp.HandlerOpts{}).ServeHTTP(w, r)
	})
}

// hiddenSample reports whether a sample's labels name something that a user may not monitor.
func hiddenSample(u *policy.User, m *dto.Metric) bool {
	labels := make(map[string]string)
	for _, l := range m.Label {
		labels[l.GetName()] = l.GetValue()
	}
	if function, ok := labels["function"]; ok {
		return !u.MonitorsFunction(function)
	}
	// The name of a queue is a part of its keys.
	_, ofQueue := labels["queue"]
	return ofQueue && !u.Monitors() && (labels["keyspace"] == "" || !u.AllowsKeyspace(api.PermissionRead, labels["keyspace"]))
}
