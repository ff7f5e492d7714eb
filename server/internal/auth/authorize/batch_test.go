package authorize

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/api/locuspb/authpb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/auth/policy"
)

func TestC25AReaderReservesOnlyBrieflyWhatItMayRead(t *testing.T) {
	m := new(clustermap.Map)
	m.AddKeyspaces([]*locuspb.Keyspace{{Id: 1, Name: "shop"}})
	stored, err := proto.Marshal(&authpb.Policy{Users: []*authpb.User{{Name: "ann", Grants: []*locuspb.Grant{
		api.GrantToProto(api.Grant{Permission: api.PermissionRead, Keyspace: "shop", Prefix: []byte("a")}),
		api.GrantToProto(api.Grant{Permission: api.PermissionWrite, Keyspace: "shop", Prefix: []byte("aw")}),
	}}}})
	require.NoError(t, err)
	p, err := policy.Decode(stored)
	require.NoError(t, err)
	reserve := func(key, end string, noValue bool) *locuspb.Reserve {
		l := keys.Layout{ID: 1}
		get := &locuspb.GetRequest{Key: l.Encode([]byte(key)), NoValue: noValue, Reserve: &locuspb.Reserve{}}
		if end != "" {
			get.Reserve.End = l.Encode([]byte(end))
		}
		(&scope{Checker: &Checker{Map: m}, user: p.User("ann")}).limitReservation(get)
		return get.Reserve
	}

	require.False(t, reserve("aw1", "aw2", true).Brief, "the user may write the span")
	for _, r := range []*locuspb.Reserve{reserve("a1", "", true), reserve("aw1", "ay", true)} {
		require.True(t, r.Brief && r.Shared)
	}
	require.Nil(t, reserve("a1", "", false), "the get of a transaction")
	require.Nil(t, reserve("aw1", "c", true), "the span has keys that the user may not read")
}
