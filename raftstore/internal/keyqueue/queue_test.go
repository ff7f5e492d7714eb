package keyqueue

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBacklogDoesNotDelayOtherKeys(t *testing.T) {
	var q Queue[string]
	for range 1000 {
		q.Push("busy", [][]byte{{1}})
	}
	q.Push("other", [][]byte{{2}})
	require.Equal(t, []string{"busy", "busy", "other"}, []string{q.Pop(), q.Pop(), q.Pop()})
}

// TestOrderOfEachKey compares the queue with one list for each key.
func TestOrderOfEachKey(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var q Queue[int]
	var lists [6][]int
	keysOf := map[int][][]byte{}
	for i := 0; i < 5000 || !q.Empty(); i++ {
		if i < 5000 && (q.Empty() || rng.IntN(2) == 0) {
			keysOf[i] = nil
			for _, k := range rng.Perm(len(lists))[:rng.IntN(4)] {
				lists[k], keysOf[i] = append(lists[k], i), append(keysOf[i], []byte{byte(k)})
			}
			q.Push(i, keysOf[i])
		} else {
			head := q.Head()
			require.Equal(t, head, q.Pop())
			for _, k := range keysOf[head] {
				require.Equal(t, lists[k[0]][0], head)
				lists[k[0]] = lists[k[0]][1:]
			}
			delete(keysOf, head)
		}
		for k, list := range lists {
			require.Equal(t, len(list) > 0, q.Has([]byte{byte(k)}))
		}
	}
	require.Empty(t, keysOf)
}
