package sink

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestARefusedHoldIsNotedOnce(t *testing.T) {
	var said []string
	o := newOwner(&process{notes: notes{note: func(s string) { said = append(said, s) }}}, nil, client.SinkStatus{})
	for _, err := range []error{errors.New("too many"), errors.New("too many"), nil, nil} {
		o.learn(client.SinkStatus{NotHeld: err})
	}
	require.Len(t, said, 2)
	require.Regexp(t, "^cannot hold its position.*: too many$", said[0])
	require.Equal(t, "holds its position again", said[1])
}
