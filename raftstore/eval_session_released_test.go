package raftstore

import (
	"strings"
	"testing"
	"time"

	"github.com/locuskv/locus/api"
)

// Rule B3, for clients of the first release: after a refusal they wait for the whole time that it names, up to their
// deadline. There may be room long before the first session ends, when other clients raise their floors or close. So
// such a client must be asked to retry soon.
func TestB3ClientsOfTheFirstReleaseAskAgainSoon(t *testing.T) {
	c := newTestCluster(t, 1, func(o *Options) { o.MaxSessionBytes = 88 * 400 })
	for i := 0; ; i++ {
		// They send the time of the first attempt as first_attempt, so each of their commands lasts for the whole
		// session window.
		err := c.do(c.node(1), testRange, c.clientSession(i, SessionWindow).with(1, put("k", "v"))).err()
		if err == nil {
			continue
		}
		if full := want[*api.OverloadedError](t, "half of the table is full", err); full.RetryAfter > time.Second {
			t.Errorf("retry after %s", full.RetryAfter)
		} else if !strings.Contains(full.What, "expires in 1h0m") {
			t.Errorf("%q does not say when there is room", full.What)
		}
		return
	}
}
