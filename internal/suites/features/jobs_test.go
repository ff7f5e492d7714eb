package features

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestAJobVisitsEachKeyOnceAcrossACrash(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		var want []string
		for _, key := range []string{"a", "b", "c", "d", "e", "f", "y", "z"} {
			_, err := w.ks.Put(w.ctx, []byte(key), []byte("10"))
			require.NoError(t, err)
			want = append(want, key+"=15")
		}
		job, err := client.NewFunc[int64, int64]("counter").Apply(w.ctx, w.ks.All(), 5, client.JobRate(1))
		require.NoError(t, err)
		time.Sleep(2 * time.Second)
		require.NotEqual(t, want, w.records(w.ks), "the job must still be running")
		w.crashLeaseholder()
		require.NoError(t, job.Wait(w.ctx))
		require.Equal(t, want, w.records(w.ks))
	})
}
