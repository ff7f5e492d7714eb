package features

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

func TestStatusTellsZonesFromRegions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		places := []locustest.Place{{Region: "eu", Zone: "a"}, {Region: "eu", Zone: "b"}, {Region: "us", Zone: "a"}}
		s, err := locustest.New(t, locustest.Places(places...)).DB.Status(t.Context())
		require.NoError(t, err)
		require.Equal(t, &client.DomainLoss{}, s.ZoneLoss)
		require.Equal(t, "region eu", s.RegionLoss.Name)
	})
}
