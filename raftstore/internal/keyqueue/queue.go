// Package keyqueue orders commands that wait for keys, so that a long backlog on one key does not delay other keys.
//
// Each command is assigned a turn: the one after the last turn of any of its keys. Commands leave by turn, and within a
// turn in the order of their arrival. So commands with a common key keep their order, and the commands of one turn have
// no key in common. The cost of an operation does not depend on the length of the queue.
package keyqueue

// Queue is such a queue. The zero value is empty. It is not safe for concurrent use, and the caller bounds its length.
type Queue[T any] struct {
	turns [][]item[T]    // none of them is empty
	first int            // the number of turns[0]
	last  map[string]int // the number of the last turn of each key
}

type item[T any] struct {
	value T
	keys  [][]byte
}

// Push adds a command behind all that have one of its keys. The keys must not change while it waits.
func (q *Queue[T]) Push(value T, keys [][]byte) {
	if q.last == nil {
		q.last = make(map[string]int)
	}
	turn := q.first + min(1, len(q.turns)) // nothing joins the current turn, or it might never end
	for _, key := range keys {
		if last, ok := q.last[string(key)]; ok {
			turn = max(turn, last+1)
		}
	}
	for _, key := range keys {
		q.last[string(key)] = turn
	}
	i := turn - q.first
	if i == len(q.turns) {
		q.turns = append(q.turns, nil)
	}
	q.turns[i] = append(q.turns[i], item[T]{value, keys})
}

// Empty reports whether no command waits.
func (q *Queue[T]) Empty() bool { return len(q.turns) == 0 }

// Has reports whether a command waits for a key.
func (q *Queue[T]) Has(key []byte) bool {
	_, ok := q.last[string(key)]
	return ok
}

// Head returns the next command. REQUIRES: the queue is not empty.
func (q *Queue[T]) Head() T { return q.turns[0][0].value }

// Pop removes and returns the next command. REQUIRES: the queue is not empty.
func (q *Queue[T]) Pop() T {
	head := q.turns[0][0]
	for _, key := range head.keys {
		if q.last[string(key)] == q.first {
			delete(q.last, string(key))
		}
	}
	q.turns[0][0] = item[T]{}
	if q.turns[0] = q.turns[0][1:]; len(q.turns[0]) == 0 {
		q.turns, q.first = q.turns[1:], q.first+1
	}
	if q.Empty() {
		*q = Queue[T]{} // an idle range keeps no memory
	}
	return head.value
}
