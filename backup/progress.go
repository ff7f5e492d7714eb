package backup

import "sync/atomic"

// Progress reports how many bytes of a total are done. It is called concurrently, and first with done set to 0.
type Progress func(done, total int64)

// counter counts what several goroutines have done, and reports it.
type counter struct {
	report Progress // may be nil
	total  int64
	done   atomic.Int64
}

func newCounter(report Progress, total int64) *counter {
	c := &counter{report: report, total: total}
	c.advance(0)
	return c
}

func (c *counter) advance(n int64) {
	done := c.done.Add(n)
	if c.report != nil {
		c.report(min(done, c.total), c.total)
	}
}

// meter counts for one goroutine, and passes it on in steps.
type meter struct {
	counter *counter
	bytes   int64
}

// step is how many bytes a meter counts before it passes them on.
const step = 1 << 20

func (m *meter) add(key, value []byte) {
	if m.bytes += int64(len(key) + len(value)); m.bytes >= step {
		m.flush()
	}
}

func (m *meter) flush() {
	m.counter.advance(m.bytes)
	m.bytes = 0
}
