package machine

import (
	"hash/fnv"
	"sync"
)

// systemID is the ID of the running kernel, which all containers of a machine share; 0 if it is not known.
var systemID = sync.OnceValue(func() uint64 {
	if name, ok := bootID(); ok {
		return IDOf(name)
	}
	return 0
})

// IDOf returns the ID of the machine with a unique name.
func IDOf(name string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name)) // a hash returns no errors
	return h.Sum64()
}
