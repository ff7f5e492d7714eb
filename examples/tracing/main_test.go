//go:build integration

package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRun(t *testing.T) {
	var out strings.Builder
	require.NoError(t, run(t.Context(), &out))
	require.Regexp(t, `(?s)^update prices .*\n  call reprice .*\n    locus.call .*\n      function .*\n  put default .*\n      queue `, out.String())
	require.Regexp(t, `msg="slow request" op=call keyspace=default range=\d+ function=reprice trace_id=\w{32} .* stages.function=`, out.String())
}
