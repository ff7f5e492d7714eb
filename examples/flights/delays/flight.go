package delays

// Flight declares the fields of a record that the summary needs.
type Flight struct {
	Origin string `json:"origin"`
	Delay  *int32 `json:"delay"` // nil if it is missing, null or not an integer
}

// AddFlights counts flights.
func (a *Accumulator) AddFlights(flights []Flight) error {
	if a.last == nil {
		a.lastWord = noWord
	}
	for _, f := range flights {
		// Keys begin with the origin, so most flights have that of the previous one.
		if len(f.Origin) != 3 || wordOf(f.Origin) != a.lastWord {
			if f.Origin == "" {
				return Error("a flight has no origin")
			}
			a.origin([]byte(f.Origin))
		}
		if f.Delay == nil || *f.Delay < -MaxDelay || *f.Delay > MaxDelay {
			return Error("a flight from " + f.Origin + " has no delay in whole minutes")
		}
		a.last.count(int(*f.Delay), 1)
	}
	return nil
}
