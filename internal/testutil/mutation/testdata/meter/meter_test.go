package meter

import "testing"

func TestMeter(t *testing.T) {
	var m meter
	m.add(1, 2)
	if capped(&m) != 3 || m.unit() != "kWh" {
		t.Fatalf("got %d %s", capped(&m), m.unit())
	}
}
