package policy

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb/authpb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
)

var now = hlc.FromTime(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))

func apply(p *Policy, at hlc.Timestamp, ops ...*authpb.Operation) (*Policy, error) {
	return Apply(p, &authpb.ChangeRequest{Id: rand.Uint64() | 1, Operations: ops}, at, "node", MaxBytes(version.Sharing))
}

func createOp(name string) *authpb.Operation {
	return &authpb.Operation{User: name, Kind: &authpb.Operation_CreateUser{CreateUser: &authpb.CreateUser{}}}
}

func grantOp(g api.Grant) *authpb.Operation {
	return &authpb.Operation{User: "u", Kind: &authpb.Operation_Grant{Grant: api.GrantToProto(g)}}
}

func withUser(t testing.TB, ops ...*authpb.Operation) *Policy {
	p, err := Decode(nil)
	require.NoError(t, err)
	p, err = apply(p, now, append([]*authpb.Operation{createOp("u")}, ops...)...)
	require.NoError(t, err)
	return p
}

// TestPrefixes compares the index with the definition, on all keys of up to three bytes from a small alphabet.
func TestPrefixes(t *testing.T) {
	all := [][]byte{nil}
	for i := 0; len(all[i]) < 3; i++ {
		for _, c := range []byte{0, 'a', 'b', 0xff} {
			all = append(all, append(slices.Clone(all[i]), c))
		}
	}
	r := rand.New(rand.NewPCG(1, 2))
	for round := range 200 {
		k := Keyspace{Name: "k", Layout: keys.Layout{ID: 255, Partition: keys.Partition(round % 2), Group: keys.GroupRule{Length: 1}}}
		var ops []*authpb.Operation
		var granted [][]byte
		for range r.IntN(6) {
			g := api.Grant{Permission: api.PermissionRead, Keyspace: []string{"k", "*", "other"}[r.IntN(3)], Prefix: all[r.IntN(21)]}
			ops = append(ops, grantOp(g))
			if g.Keyspace != "other" {
				granted = append(granted, g.Prefix)
			}
		}
		u := withUser(t, ops...).User("u")
		for _, key := range all[1:] {
			want := slices.ContainsFunc(granted, func(p []byte) bool { return bytes.HasPrefix(key, p) })
			require.Equal(t, want, u.AllowsKey(api.PermissionRead, k, k.Encode(key)), "%q in %q", key, granted)
			require.False(t, u.AllowsKey(api.PermissionWrite, k, k.Encode(key)))
		}
		for _, p := range granted {
			require.True(t, len(p) == 0 || u.AllowsSpan(api.PermissionRead, k, keys.PrefixSpan(k.Encode(p))), "%q", p)
		}
		for range 200 {
			span := keys.Span{Start: k.Encode(all[r.IntN(len(all))]), End: k.Encode(all[r.IntN(len(all))])}
			for _, key := range all[1:] {
				if global := k.Encode(key); span.Contains(global) && u.AllowsSpan(api.PermissionRead, k, span) {
					require.True(t, u.AllowsKey(api.PermissionRead, k, global), "%s has %q, outside %q", span, key, granted)
				}
			}
		}
	}
}

// A bucket has only some of the keys with a prefix, perhaps a single one.
func TestExactGrantsInHashKeyspaces(t *testing.T) {
	k := Keyspace{Name: "k", Layout: keys.Layout{ID: 1, Partition: keys.PartitionHash, Group: keys.GroupRule{Delimiter: '/', Depth: 1}}}
	for prefix, want := range map[string]bool{"a/": true, "a": false} {
		g := api.Grant{Keyspace: "k", Prefix: []byte(prefix), Exact: true}
		require.Equal(t, want, Covers(g, k, keys.PrefixSpan(k.Encode(g.Prefix))), prefix)
	}
	whole := api.Grant{Keyspace: "k", Exact: true}
	require.True(t, Covers(whole, k, k.All()))
	require.False(t, Covers(whole, k, keys.PrefixSpan(k.Encode(nil))))
}

func TestInvalidChanges(t *testing.T) {
	p := withUser(t)
	for want, op := range map[string]*authpb.Operation{
		"already exists":     createOp("u"),
		"needs a name":       createOp(""),
		"can't begin with":   createOp("node:n1"),
		"control character":  createOp("a\nb"),
		"does not exist":     {User: "v", Kind: &authpb.Operation_RemoveUser{}},
		"does not know":      {User: "u"},
		"has no grant":       {User: "u", Kind: &authpb.Operation_Revoke{Revoke: api.GrantToProto(api.ClusterAdmin())}},
		"is not read":        grantOp(api.Grant{Permission: "all", Keyspace: "k"}),
		"all keyspaces":      grantOp(api.Grant{Permission: "read", Keyspace: "~*"}),
		"only a grant of":    grantOp(api.Grant{Permission: "read", Keyspace: "k", Exact: true}),
		"needs read":         grantOp(api.Grant{Permission: "execute", Keyspace: "k", Function: api.FunctionQuery}),
		"names one function": grantOp(api.Grant{Permission: "execute", Keyspace: "k", Function: "*"}),
	} {
		_, err := apply(p, now, op)
		require.ErrorContains(t, err, want)
	}
}

func TestTheLastAdministratorStays(t *testing.T) {
	p := withUser(t, &authpb.Operation{User: "u", Kind: &authpb.Operation_Enable{}})
	remove := &authpb.Operation{User: "u", Kind: &authpb.Operation_RemoveUser{}}
	_, err := apply(p, now, remove)
	require.ErrorContains(t, err, "no administrator left")
	_, err = apply(p, now, remove, &authpb.Operation{User: "v", Kind: &authpb.Operation_Enable{}})
	require.NoError(t, err)
}

func TestExpiredTokensAreDropped(t *testing.T) {
	hash := api.HashToken("t")
	p := withUser(t, &authpb.Operation{User: "u", Kind: &authpb.Operation_CreateToken{CreateToken: &authpb.CreateToken{Hash: hash[:], TtlMs: 1000}}})
	listed := p.Public(now.Time()).Users[0].Tokens
	require.Equal(t, []any{hash.ID(), 0}, []any{listed[0].Id, len(listed[0].Hash)})
	p, err := apply(p, now.Add(time.Second))
	require.NoError(t, err)
	_, kept := p.Token(hash)
	require.False(t, kept)
}

func TestAFullPolicyCanShrink(t *testing.T) {
	p := withUser(t)
	for length := keys.MaxKeyLen - 10; length > 0; length /= 2 {
		for i := 0; ; i++ {
			next, err := apply(p, now, grantOp(api.Grant{Permission: "read", Keyspace: "k", Prefix: fmt.Append(nil, i, strings.Repeat("x", length))}))
			if err != nil {
				require.ErrorAs(t, err, new(*api.LimitError))
				break
			}
			p = next
		}
	}
	p, err := apply(p, now, &authpb.Operation{Kind: &authpb.Operation_Disable{}})
	require.NoError(t, err)
	require.InDelta(t, 1<<20, len(p.Encoded()), 1<<10)
}

func FuzzDecode(f *testing.F) {
	f.Add(withUser(f, grantOp(api.ClusterAdmin())).Encoded())
	f.Fuzz(func(t *testing.T, b []byte) {
		if p, err := Decode(b); err == nil {
			require.Equal(t, p.Revision(), p.Public(now.Time()).Revision)
		}
	})
}

func TestChecksWithPatternsDoNotAllocate(t *testing.T) {
	var ops []*authpb.Operation
	for i := range 300 {
		ops = append(ops, grantOp(api.Grant{Permission: "read", Keyspace: fmt.Sprint("team", i, "-*")}))
	}
	u := withUser(t, append(ops, grantOp(api.Grant{Permission: "execute", Keyspace: "*", Function: "l*"}))...).User("u")
	require.Zero(t, testing.AllocsPerRun(10, func() {
		if !u.AllowsKeyspace("read", "team7-a") || u.AllowsKeyspace("read", "team7") || len(u.Executable("limit")) != 1 {
			t.Fail()
		}
	}))
	require.Empty(t, u.Executable(api.FunctionQuery))
}
