/* Every call starts from a copy of the heap that the builder has saved, so no call sees what another has left behind:
 *
 *   adapter | replies | stack | constants | variables, heap | their copy | source map | argument | more heap ...
 *                                         VARIABLES         saved_end                 argument_at
 */
#include "adapter.h"

bool starved;
Slice source_map;

static uint32_t saved_end;
/* While a module is built, the argument stays out of the way of the heap. */
static uint32_t argument_at = 48 << 20;
/* This is the size of the memory, in pages, as the engine sees it. The real memory cannot shrink. */
static uint32_t pages = VARIABLES / PAGE + 1;

static uint32_t pages_for(uint32_t bytes) { return (bytes + PAGE - 1) / PAGE; }

static bool ensure(uint32_t wanted) {
    uint32_t have = __builtin_wasm_memory_size(0);
    return wanted <= have || (int32_t)__builtin_wasm_memory_grow(0, wanted - have) >= 0;
}

/* The linker replaces the engine's instructions memory.size and memory.grow with these two functions. */
uint32_t EXPORT(memory_size)(void) { return pages; }

int32_t EXPORT(memory_grow)(uint32_t more) {
    if (more > PAGE || (!saved_end && pages + more > argument_at / PAGE) || !ensure(pages + more)) {
        starved = true;
        return -1;
    }
    pages += more;
    return pages - more;
}

/* argument_buffer returns room for the argument of the next call, or 0. Filling it destroys the heap of the previous call. */
Byte *argument_buffer(uint32_t n) { return ensure(pages_for(argument_at + n + 1)) ? (Byte *)argument_at : 0; }

/* restore_heap goes back to the saved heap, and returns the new address of an argument that may have been in the old one. */
Byte *restore_heap(Byte *argument, uint32_t n) {
    Byte *moved = argument_buffer(n);
    if (!moved) __builtin_trap();
    if (moved != argument) __builtin_memmove(moved, argument, n);
    __builtin_memcpy((Byte *)VARIABLES, (Byte *)saved_end, saved_end - VARIABLES);
    pages = pages_for(argument_at + n + 1);
    starved = false;
    return moved;
}

/* save_heap leaves only the copy of the heap, and returns how much of the memory the module must contain. If the copy does not
 * fit, that size is beyond every module's limit. */
uint32_t save_heap(Slice map) {
    saved_end = pages * PAGE;
    uint32_t size = saved_end - VARIABLES;
    if (saved_end + size + map.n > argument_at) return argument_at;
    source_map = (Slice){(Byte *)saved_end + size, map.n};
    __builtin_memcpy((Byte *)saved_end, (Byte *)VARIABLES, size);
    __builtin_memset((Byte *)VARIABLES, 0, size);
    __builtin_memcpy(source_map.p, map.p, map.n);
    return argument_at = (uint32_t)source_map.p + map.n;
}
