package share

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
)

// fill takes one after the other until the pool refuses.
func fill(p *Pool, by Claimant) (n int64, err error) {
	for err = p.Take(by, 1); err == nil; err = p.Take(by, 1) {
		n++
	}
	return n, err
}

func TestU24EachOwnerLeavesRoom(t *testing.T) {
	p := NewPool(Limit{Name: "holds", Max: 1024, Cure: "release some"})
	n, err := fill(p, Claimant{Owner: "a"})
	require.EqualValues(t, 720, n)
	require.EqualError(t, err, "locus: the number of holds of a is 721, more than the limit of 720: all users share 1024, and the others have 0; release some")
	require.Equal(t, err, api.FromProto(api.ToProto(err)))
	require.Equal(t, Usage{Name: "holds", Used: 720, Max: 960, Top: "a", TopUsed: 720, TopMax: 720}, p.Usage())
	require.EqualValues(t, 1, p.Usage().Fullness())

	n, _ = fill(p, Claimant{Owner: "b"})
	require.EqualValues(t, 180, n)
	for i := range 100 {
		_, _ = fill(p, Claimant{Owner: fmt.Sprint("user", i)})
	}
	require.EqualValues(t, 960, p.Usage().Used)

	root := Claimant{Owner: "root", Class: Admin}
	n, _ = fill(p, root)
	require.EqualValues(t, 24, n)
	require.Error(t, p.Take(Claimant{Owner: "a"}.ForBackup(), 1), "a user is not believed")
	require.NoError(t, p.Take(Claimant{Owner: Anonymous("host")}.ForBackup(), 1))
	n, _ = fill(p, root.ForBackup())
	require.EqualValues(t, 39, n, "the administrator's own mistake leaves room for a backup")

	p.Give("a", 720)
	require.NoError(t, p.Take(Claimant{Owner: "a"}, 1))
}

func TestU24TheFirstClaimGetsWhateverFits(t *testing.T) {
	p := NewPool(Limit{Name: "bytes", Max: 1600, RetryAfter: time.Second})
	require.Error(t, p.Take(Claimant{Owner: "a"}, 1501))
	require.NoError(t, p.Take(Claimant{Owner: "a"}, 1400))
	var overloaded *api.OverloadedError
	require.ErrorAs(t, p.Take(Claimant{Owner: "a"}, 1), &overloaded)
	require.NoError(t, p.Take(Claimant{Owner: "b"}, 100))
}

func TestEach(t *testing.T) {
	for _, n := range []int64{0, 1, 2, 3, 32, 512, 1000, 10_000, 256 << 20, 1 << 45} {
		require.Equal(t, n, Limit{Max: Each(n)}.most(0, User))
	}
}

func TestAnAccountReturnsWhatItHolds(t *testing.T) {
	p := NewPool(Limit{Name: "bytes", Max: Each(100)})
	a := p.Open(Claimant{Owner: "a"})
	require.NoError(t, a.Take(60))
	a.Add(50)
	require.Error(t, a.Take(0))
	a.Add(-20)
	a.Move(Claimant{Owner: "b"})
	require.Equal(t, "b", p.Usage().Top)
	require.EqualValues(t, 90, p.Total())
	a.Close()
	a.Add(-90) // a late answer
	require.Zero(t, p.Total())
	require.Empty(t, p.ledger.owned)
}
