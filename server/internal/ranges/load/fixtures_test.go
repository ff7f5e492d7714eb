package load

import "github.com/locuskv/locus/internal/keys"

var defaultLayout = keys.Layout{ID: 1}
