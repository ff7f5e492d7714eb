//go:build integration

package server

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestContentionMetrics(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, ctx := startProcedureCluster(t, 1), t.Context()
		value := func(name string) float64 { return metricIn(t, metricsOf(t, c.nodes()[0]), "locus_"+name+"_total") }
		counts := func() []float64 {
			return []float64{value("transaction_conflicts"), value("reservations"), value("reservations_lost")}
		}
		require.Equal(t, []float64{0, 0, 0}, counts())
		require.Zero(t, value("reservation_waits")+value("reservation_wait_seconds"))

		// In the first run, a put waits for the reservation, cancels it, and causes a conflict.
		key, runs := []byte("k"), 0
		_, err := c.db.Transact(ctx, func(tx *client.Tx) (err error) {
			_, _ = tx.GetForUpdate(c.home.Key(key))
			runs++
			if runs == 1 {
				_, err = c.home.Put(ctx, key, nil)
			}
			tx.Put(c.home.Key(key), nil)
			return err
		})
		require.NoError(t, err)
		require.Equal(t, []float64{1, 2, 1}, counts())
		require.GreaterOrEqual(t, value("reservation_waits"), 1.0, "the second run may also wait for the put")
		require.Positive(t, value("reservation_wait_seconds"))
		require.Equal(t, c.nodes()[0].store.Collect().ReservationWaitTime.Seconds(), value("reservation_wait_seconds"))
	})
}
