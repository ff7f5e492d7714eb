package server

import (
	"context"

	"github.com/locuskv/locus/api/locuspb"
)

// addSinkProgress adds how far a sink has come.
func (s *locusService) addSinkProgress(context.Context, *locuspb.Job) {}
