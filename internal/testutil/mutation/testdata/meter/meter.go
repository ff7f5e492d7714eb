// Package meter is the subject of the tests of package mutation.
package meter

const limit = 10

type meter struct{ total int }

func (m *meter) add(amounts ...int) {
	for _, amount := range amounts {
		m.total += amount
	}
}

func capped(meter *meter) (total int) { return min(meter.total, limit) }

func (meter) unit() string { return "kWh" }
