package delays

// Flight declares the fields of a record that the summary needs.
type Flight struct {
	Origin string `json:"origin"`
	Delay  *int32 `json:"delay"` // nil if it is missing, null or not an integer
}

// AddFlights counts flights.
func (a *Accumulator) AddFlights(flights []Flight) error {
	var h *histogram
	origin := ""
	for _, f := range flights {
		if f.Origin == "" {
			return Error("a flight has no origin")
		}
		if f.Delay == nil || *f.Delay < -MaxDelay || *f.Delay > MaxDelay {
			return Error("a flight from " + f.Origin + " has no delay in whole minutes")
		}
		// Keys begin with the origin, so most flights have that of the previous one.
		if f.Origin != origin {
			origin, h = f.Origin, a.origin([]byte(f.Origin))
		}
		h.count(int(*f.Delay), 1)
	}
	return nil
}
