package appdef

import (
	"encoding/json"
	"fmt"
	"strings"
)

// Parse decodes and checks a definition.
func Parse(text string) (*App, error) {
	a, decoder := new(App), json.NewDecoder(strings.NewReader(text))
	decoder.DisallowUnknownFields()
	err := decoder.Decode(a)
	if err != nil {
		return nil, fmt.Errorf("the definition of the app: %w", err)
	}
	for _, t := range a.Tables {
		if len(t.Key) == 0 {
			return nil, fmt.Errorf("table %q: key: no fields are given", t.Name)
		}
	}
	for i := range a.Functions {
		f := &a.Functions[i]
		f.Internal = f.Internal || f.Trigger != "" || f.Schedule != ""
		if f.Partition.Name != "" && f.Partition.Type == "" {
			if f.Partition.Type, err = a.partitionType(f.Partition.Name); err != nil {
				return nil, fmt.Errorf("function %q: partition: %w", f.Name, err)
			}
		}
	}
	return a, nil
}
