package wasm

import (
	"fmt"
	"runtime"
	"time"

	"github.com/locuskv/locus/internal/keys"
)

// Options configure a Runtime. Zero values mean the documented defaults.
type Options struct {
	// MemoryLimitPages bounds the memory of an instance, in pages of 64 KiB. Default 256, which is 16 MiB. A guest
	// written in Go needs about 4 MiB just to start.
	MemoryLimitPages uint32
	// MaxModuleBytes bounds the size of a module. Default 8 MiB.
	MaxModuleBytes int
	// CacheDir is a directory that caches compiled modules across restarts. Its files may be deleted at any time.
	// Default: no cache.
	CacheDir string
	// Interpreter runs guests in wazero's interpreter. It takes about an eighth of the compiler's time to prepare a
	// module, and runs it many times slower. Default: the compiler, where it supports the platform.
	Interpreter bool
	// Fuel bounds one entry into a guest: a call, or one batch of a range function. The unit is instructions; doc.go
	// and limits.go say what the host's work costs. Default 500,000,000, which takes 0.05 to 0.5 s.
	Fuel int64
	// WriteFuel bounds a call on a key (CallWrite). While a read-write function runs, every other write of the range
	// waits. Default 30,000,000, which takes 3 to 30 ms, or Fuel if that is lower.
	WriteFuel int64
	// OptimisticFuel bounds a call on a key in optimistic mode, for which no other write waits. Default
	// 10,000,000,000, which takes 1 to 10 s.
	OptimisticFuel int64
	// CallTimeout bounds the time of an entry, including the host's work for it. The time is checked when the guest
	// calls the host; pure computation is bounded only by fuel. It is wall-clock time. An entry that reaches it with
	// little work done fails with an *api.OverloadedError, and any other with an *api.FuelError. Default 1 s.
	CallTimeout time.Duration
	// WriteTimeout is the timeout of a call on a key. Default 200 ms, or CallTimeout if that is lower.
	WriteTimeout time.Duration
	// OptimisticTimeout is the timeout of a call on a key in optimistic mode. Default 10 s.
	OptimisticTimeout time.Duration
	// PoolBytes bounds the memory of all instances together. Above it, idle instances are discarded, the least
	// recently used first. Instances in use are never discarded, so the memory can exceed PoolBytes by that of
	// MaxInstances of each module, plus one for each procedure. Default 256 MiB.
	PoolBytes int64
	// MaxInstances bounds the instances of one module, and so the number of its calls and accumulators in progress.
	// Further ones wait. Runs in a sequencer or on a node's view worker have as many again, or one for each processor if
	// that is more. Other runs of procedures and views share as many additional instances as fit into half of PoolBytes
	// at their maximum size. Default 4.
	MaxInstances int
	// Workers bounds how many guests, of all modules, run at once. Further ones wait. Default: the number of
	// processors less one, at least 1.
	Workers int
	// MaxResultBytes bounds the size of a result and of an encoded accumulator. Default 4 MiB.
	MaxResultBytes int
	// MaxReadBytes bounds the total size of the keys and values that one call reads. Default 256 MiB.
	MaxReadBytes int
	// MaxWriteBytes bounds the total size of the keys and values that one call writes. Default 2 MiB: a
	// range accepts no more at once.
	MaxWriteBytes int
	// Log receives the lines that guests log, of all calls: at most 32 lines a call, truncated to 1 KiB. Default:
	// lines only go to the log of the call.
	Log func(function, line string)
}

// Validate refuses negative numbers, and a memory limit above the 4 GiB that WebAssembly allows.
func (o Options) Validate() error {
	for _, f := range []struct {
		name  string
		value int64
	}{
		{"MaxModuleBytes", int64(o.MaxModuleBytes)}, {"Fuel", o.Fuel}, {"WriteFuel", o.WriteFuel}, {"OptimisticFuel", o.OptimisticFuel}, {"PoolBytes", o.PoolBytes},
		{"CallTimeout", int64(o.CallTimeout)}, {"WriteTimeout", int64(o.WriteTimeout)}, {"OptimisticTimeout", int64(o.OptimisticTimeout)}, {"MaxInstances", int64(o.MaxInstances)},
		{"Workers", int64(o.Workers)}, {"MaxResultBytes", int64(o.MaxResultBytes)}, {"MaxReadBytes", int64(o.MaxReadBytes)}, {"MaxWriteBytes", int64(o.MaxWriteBytes)},
	} {
		if f.value < 0 {
			return fmt.Errorf("wasm: Options.%s is negative", f.name)
		}
	}
	if o.MemoryLimitPages > 1<<16 {
		return fmt.Errorf("wasm: Options.MemoryLimitPages is %d, more than the 65536 pages that WebAssembly has", o.MemoryLimitPages)
	}
	return nil
}

func (o Options) withDefaults() Options {
	set(&o.MemoryLimitPages, 256)
	set(&o.MaxModuleBytes, 8<<20)
	set(&o.Fuel, 500_000_000)
	set(&o.WriteFuel, min(o.Fuel, 30_000_000))
	set(&o.OptimisticFuel, 10_000_000_000)
	set(&o.PoolBytes, 256<<20)
	set(&o.CallTimeout, time.Second)
	set(&o.OptimisticTimeout, 10*time.Second)
	set(&o.WriteTimeout, min(o.CallTimeout, 200*time.Millisecond))
	set(&o.MaxInstances, 4)
	set(&o.Workers, max(1, runtime.GOMAXPROCS(0)-1))
	set(&o.MaxResultBytes, 4<<20)
	set(&o.MaxReadBytes, 256<<20)
	set(&o.MaxWriteBytes, keys.MaxWriteBytes)
	return o
}

func set[T comparable](field *T, value T) {
	if *field == *new(T) {
		*field = value
	}
}
