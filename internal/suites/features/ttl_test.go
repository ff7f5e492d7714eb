package features

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestRecordsExpireUnderANewLeaseholder(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const ttl = 2 * failover
		w.put("session", client.TTL(ttl))
		expired := time.After(ttl + time.Second)
		w.crashLeaseholder()
		require.Equal(t, []string{"a=session", "z=session"}, w.records(w.ks))
		<-expired
		require.Empty(t, w.records(w.ks))
	})
}
