package wasm

import (
	"context"

	"github.com/tetratelabs/wazero/experimental"
)

// withMemory makes instances that are created with the context use this package's memory allocator, which also
// enforces the function's own memory limit. wazero enforces the node's limit.
func (f *Function) withMemory(ctx context.Context) context.Context {
	return experimental.WithMemoryAllocator(ctx, experimental.MemoryAllocatorFunc(func(_, most uint64) experimental.LinearMemory {
		most = min(most, f.memoryLimit())
		if space, err := reserve(most); err == nil {
			return &mappedMemory{space: space}
		}
		return &heapMemory{limit: most}
	}))
}

// memoryLimit returns the most bytes of memory that an instance may have.
func (f *Function) memoryLimit() uint64 {
	limit := uint64(f.runtime.options.MemoryLimitPages) << 16
	if own := f.entry.Limits.Memory; own > 0 {
		limit = min(limit, own)
	}
	return limit
}

// mappedMemory is the memory of one instance, outside of Go's heap. It reserves the address space for the maximum
// size at once, so growing never copies. With copies, a guest that grows to its 16 MiB page by page would cost forty
// milliseconds and a hundred megabytes of garbage. Pages that the guest has not touched take no memory. wazero itself
// could reserve the maximum too, but on Go's heap, where all of it is cleared for each instance.
type mappedMemory struct {
	space []byte // the reserved address space
	size  uint64 // the size that the guest sees
}

// Reallocate grows the memory. If it returns nil, memory.grow returns -1 in the guest.
func (m *mappedMemory) Reallocate(size uint64) []byte {
	if size > uint64(len(m.space)) || commit(m.space[m.size:size]) != nil {
		return nil
	}
	m.size = size
	return m.space[:size:size]
}

// Free releases the address space. wazero calls it once, when the instance is closed.
func (m *mappedMemory) Free() { release(m.space) }

// heapMemory is the memory of one instance on platforms that can't reserve address space.
type heapMemory struct {
	limit uint64
	bytes []byte
}

func (m *heapMemory) Reallocate(size uint64) []byte {
	if size > m.limit {
		return nil
	}
	m.bytes = append(m.bytes, make([]byte, size-uint64(len(m.bytes)))...)
	return m.bytes
}

// Free leaves the memory to Go's garbage collector.
func (m *heapMemory) Free() { m.bytes = nil }

// checkOwnMemory returns an error if the function can't even start within its own memory limit. enough is the memory with
// which it has started without that limit.
func (f *Function) checkOwnMemory(ctx context.Context, enough uint32) error {
	limit := f.entry.Limits.Memory
	tooLow := badModule("its manifest limits function %q to %d bytes of memory, but it needs %d to start", f.entry.Name, limit, enough)
	if limit < uint64(f.compiled.ExportedMemories()["memory"].Min()+f.program.value.image.pages)<<16 {
		return tooLow
	}
	i, err := f.instantiate(ctx)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return tooLow
	}
	i.close()
	return nil
}
