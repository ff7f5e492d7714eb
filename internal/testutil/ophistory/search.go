package ophistory

import (
	"cmp"
	"slices"

	"github.com/anishathalye/porcupine"
)

// search is the model with which porcupine looks for a linearization of a reduced history. It is RegisterModel, but it
// also refuses steps that can't lead to a complete linearization, so that a wrong choice is noticed at once:
//
//   - A value is not overwritten while there are operations that must still read it: it never comes back, because each
//     value is written once.
//   - Deletes of unknown outcome take effect in the order of their calls. Each may take effect late, so if several have
//     been called, it makes no difference which one it is.
//   - Such a delete takes effect only if some operation finds no value before the next write. Otherwise the
//     linearization is also valid without it, and the delete can be placed at the end.
//
// Apart from the value, the state follows from the set of operations that were already placed. So the model adds no
// states to the search.
type search struct {
	readers map[Value]int // number of operations that read each value
	sure    int           // number of operations other than deletes of unknown outcome
	budget  *budget
}

// searchState is a state of the search.
type searchState struct {
	value        Value
	readers      int  // number of operations that must still read the value
	unseenDelete bool // a delete of unknown outcome took effect, and no operation has found the missing value yet
	deletes      int  // number of deletes of unknown outcome so far
	sure         int  // number of all other operations so far
}

// searchInput is an input of the search.
type searchInput struct {
	Input
	turn int // position among the deletes of unknown outcome
}

// searchModel returns the model and the history for porcupine.
func searchModel(ops []Operation, b *budget) (porcupine.Model, []porcupine.Operation) {
	s := &search{readers: make(map[Value]int), budget: b}
	ops = slices.Clone(ops)
	slices.SortStableFunc(ops, func(a, b Operation) int { return cmp.Compare(a.Call, b.Call) })
	turns := 0
	all := make([]porcupine.Operation, 0, len(ops))
	for i := range ops {
		o := &ops[i]
		in := searchInput{Input: o.Input}
		if o.Output.Unknown {
			in.turn = turns
			turns++
		} else if v, ok := o.observed(); ok {
			s.readers[v]++
		}
		all = append(all, porcupine.Operation{ClientId: o.Client, Input: in, Output: o.Output, Call: int64(o.Call), Return: int64(o.Return)})
	}
	s.sure = len(ops) - turns
	delete(s.readers, Value{}) // the missing value can come back, so its readers are not counted
	return porcupine.Model{
		Init: func() any { return searchState{} },
		Step: func(state, in, out any) (bool, any) {
			return s.step(state.(searchState), in.(searchInput), out.(Output))
		},
	}, all
}

func (s *search) step(now searchState, in searchInput, out Output) (bool, searchState) {
	if !s.budget.take() {
		return false, now
	}
	if out.Unknown {
		return s.maybeDelete(now, in.turn)
	}
	ok, value := step(now.value, in.Input, out)
	if !ok {
		return false, now
	}
	now.sure++
	o := Operation{Input: in.Input, Output: out}
	if v, saw := o.observed(); saw && v.Exists {
		now.readers--
	} else if saw {
		now.unseenDelete = false
	}
	if o.wrote() {
		if now.readers > 0 || now.unseenDelete {
			return false, now
		}
		now.value, now.readers = value, s.readers[value]
	}
	return true, now
}

func (s *search) maybeDelete(now searchState, turn int) (bool, searchState) {
	end := now.sure == s.sure
	if turn != now.deletes || !end && (!now.value.Exists || now.readers > 0) {
		return false, now
	}
	now.deletes++
	now.value = Value{}
	now.readers = 0
	now.unseenDelete = true
	return true, now
}
