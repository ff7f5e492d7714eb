package host_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/udf/host"
)

func TestTallyJoinsRemarksWithOneID(t *testing.T) {
	log := &host.Log{Context: t.Context()}
	log.Tally(0, 2, func() string { return "first" })
	log.Tally(0, 3, func() string { return "second" })
	require.Equal(t, []string{"in 5 of the records, first"}, log.Lines())
}
