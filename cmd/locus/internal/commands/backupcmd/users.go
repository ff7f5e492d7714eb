package backupcmd

import (
	"fmt"
	"strings"

	"github.com/locuskv/locus/backup"
)

// userChangeJSON is a backup.UserChange in --output json.
type userChangeJSON struct {
	Name    string   `json:"name"`
	Created bool     `json:"created,omitempty"`
	Granted []string `json:"granted,omitempty"`
	Limits  bool     `json:"limits_replaced,omitempty"`
}

func toUserChangesJSON(changes []backup.UserChange) (out []userChangeJSON) {
	for _, c := range changes {
		one := userChangeJSON{Name: c.Name, Created: c.Created, Limits: c.Limits}
		for _, g := range c.Granted {
			one.Granted = append(one.Granted, g.String())
		}
		out = append(out, one)
	}
	return out
}

// userChangesText has a line for each user, so that an administrator sees which removals and revocations to repeat.
func userChangesText(changes []userChangeJSON) string {
	var text strings.Builder
	for _, c := range changes {
		var parts []string
		if c.Created {
			parts = append(parts, "created, so certificates with this name are accepted")
		}
		if len(c.Granted) > 0 {
			parts = append(parts, "granted "+strings.Join(c.Granted, " and "))
		}
		if c.Limits {
			parts = append(parts, "replaced its limits")
		}
		fmt.Fprintf(&text, "  %q: %s\n", c.Name, strings.Join(parts, "; "))
	}
	return text.String()
}
