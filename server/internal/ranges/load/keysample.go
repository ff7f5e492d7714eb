package load

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/locuskv/locus/internal/keys"
)

// loadKeys bounds the sampled keys of a range; leastLoadKeys is how many are needed to say anything about them.
const (
	loadKeys      = 256
	leastLoadKeys = 64
)

// keySample holds the keys of a range's recent work. Each element represents the same amount of work, so keys appear in
// proportion to their cost, and halving the sample halves the work. The zero value accepts no keys.
type keySample struct {
	step   time.Duration // the work that one element stands for
	ring   [][]byte      // keys are never changed
	oldest int           // index in ring
}

// add adds a key once per step of work. A fraction of a step is rounded at random.
func (s *keySample) add(key []byte, cost time.Duration) {
	if s.step == 0 {
		return
	}
	times := min((cost+rand.N(s.step))/s.step, loadKeys)
	if times > 0 {
		key = bytes.Clone(key)
	}
	for range times {
		if len(s.ring) < loadKeys {
			s.ring = append(s.ring, key)
			continue
		}
		s.ring[s.oldest] = key
		s.oldest = (s.oldest + 1) % loadKeys
	}
}

// cover sets the step so that the sample spans about the given time, at the given work per second.
func (s *keySample) cover(d, work time.Duration) {
	s.step = max(1, time.Duration(float64(work)*d.Seconds()/loadKeys))
}

// byAge returns a copy of the sample, oldest key first.
func (s *keySample) byAge() [][]byte { return slices.Concat(s.ring[s.oldest:], s.ring[:s.oldest]) }

// largestGroup returns the group with most of the sampled keys, and its share of them. It returns nil if there are too few
// keys. It sorts the sample.
func largestGroup(sampled [][]byte, layout keys.Layout) (largest []byte, share float64) {
	if len(sampled) < leastLoadKeys {
		return nil, 0
	}
	slices.SortFunc(sampled, bytes.Compare)
	most := 0
	for i := 0; i < len(sampled); {
		group, n := leadingGroup(sampled[i:], layout)
		i += n
		if n > most {
			largest, most = group, n
		}
	}
	return largest, float64(most) / float64(len(sampled))
}

// leadingGroup returns the group of the first of some sorted keys, and how many of them are in it.
func leadingGroup(sorted [][]byte, layout keys.Layout) (group []byte, n int) {
	group = layout.GroupOf(sorted[0])
	for n < len(sorted) && bytes.Equal(layout.GroupOf(sorted[n]), group) {
		n++
	}
	return group, n
}

// lastingSplit returns a split key near that of evenSplit which also divides later requests, or nil if there is none.
// sampled is ordered by age.
//
// Rule D14: A range is split for its load only at a key that later requests fall on both sides of.
// The key comes from the older half of the sample, and each side must get a fifth of the newest quarter. So a queue is
// split between its head and its tail, even if one of them has more than half of the work.
//
// Without it: with ascending or descending keys, one side gets all further requests, and is split again every 11 seconds.
//
// Tests: TestD14…; TestSequentialKeys in internal/suites/regions.
func lastingSplit(sampled [][]byte, span keys.Span, layout keys.Layout) (best []byte) {
	even := evenSplit(slices.Clone(sampled), span, layout)
	if even == nil {
		return nil
	}
	older := slices.SortedFunc(slices.Values(sampled[:len(sampled)/2]), bytes.Compare)
	newest := slices.SortedFunc(slices.Values(sampled[len(sampled)*3/4:]), bytes.Compare)
	for _, key := range older {
		group := layout.GroupOf(key)
		left, _ := slices.BinarySearchFunc(newest, group, bytes.Compare)
		if 5*min(left, len(newest)-left) < len(newest) || !span.Contains(group) || bytes.Equal(group, span.Start) {
			continue
		}
		if best = group; bytes.Compare(best, even) >= 0 {
			break
		}
	}
	return best
}

// evenSplit returns the start of the group that divides the sampled keys most evenly. It returns nil if there are too
// few keys, if more than half belong to one group, which no split relieves, or if one side would get more than five
// eighths. It sorts the sample.
func evenSplit(sampled [][]byte, span keys.Span, layout keys.Layout) []byte {
	sampled = slices.DeleteFunc(sampled, func(k []byte) bool { return !span.Contains(k) })
	n := len(sampled)
	if n < leastLoadKeys {
		return nil
	}
	slices.SortFunc(sampled, bytes.Compare)
	var best []byte
	least := n / 4 // the smallest difference between the sides so far
	for i := 0; i < n; {
		first := i
		group, size := leadingGroup(sampled[i:], layout)
		i += size
		if size > n/2 {
			return nil
		}
		if diff := max(2*first, n) - min(2*first, n); diff <= least && bytes.Compare(group, span.Start) > 0 {
			best, least = group, diff
		}
	}
	return best
}
