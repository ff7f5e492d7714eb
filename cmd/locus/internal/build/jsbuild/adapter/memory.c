/* Every call starts from a copy of the heap that the builder has saved, so no call sees what another has left behind:
 *
 *   adapter | replies | cards | stack | constants | variables, heap | their copy | source map | argument | more heap ...
 *                                                 VARIABLES         saved_end                 argument_at
 */
#include "adapter.h"

/* The memory is divided into cards. In a module with write barriers (../barrier.go), a card's byte in CARDS is 0 if the card
 * or the CARD_SLACK bytes after it may differ from their copy. A new instance has only zeros there. */
#define CARDS ((Byte *)(592 << 10))
enum { CARD_SHIFT = 9, CARD_SLACK = 64, MAX_CARDS = 128 << 10 };
_Static_assert(VARIABLES % (1 << CARD_SHIFT) == 0, "the saved heap begins with a card");
/* The linker supplies this function. */
__attribute__((import_name("has_barriers"))) bool has_barriers(void);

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
    if (wanted > (MAX_CARDS << CARD_SHIFT) / PAGE && has_barriers()) return false;
    return wanted <= have || (int32_t)__builtin_wasm_memory_grow(0, wanted - have) >= 0;
}

__attribute__((always_inline)) void *mark_written(void *p, uint32_t n) {
    for (uint32_t at = (uint32_t)p & -(1 << CARD_SHIFT); at < (uint32_t)p + n && at < saved_end; at += 1 << CARD_SHIFT) {
        ((volatile Byte *)CARDS)[at >> CARD_SHIFT] = 0; /* the compiler must not turn this short loop into memory.fill */
    }
    return p;
}

/* With write barriers, these two functions take the place of the instructions memory.copy and memory.fill. */
void EXPORT(memory_copy)(void *to, const void *from, uint32_t n) { __builtin_memmove(mark_written(to, n), from, n); }
void EXPORT(memory_fill)(void *to, int byte, uint32_t n) { __builtin_memset(mark_written(to, n), byte, n); }

/* restore_cards copies the marked cards back. The first one is always copied, because it has the slack of the one before. */
__attribute__((noinline)) void EXPORT(restore_cards)(void) {
    Byte *card = CARDS + (VARIABLES >> CARD_SHIFT), *end = CARDS + (saved_end >> CARD_SHIFT);
    *card = *end = 0;
    for (;;) {
        while (*(uint64_t *)card == UINT64_MAX) card += 8;
        if ((card += __builtin_ctzll(~*(uint64_t *)card) / 8) == end) return;
        uint32_t from = (card - CARDS) << CARD_SHIFT;
        while (card < end && !*card) *card++ = 0xff;
        uint32_t to = ((card - CARDS) << CARD_SHIFT) + (card < end ? CARD_SLACK : 0);
        __builtin_memcpy((Byte *)from, (Byte *)saved_end + (from - VARIABLES), to - from);
    }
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
    if (has_barriers()) restore_cards();
    else __builtin_memcpy((Byte *)VARIABLES, (Byte *)saved_end, saved_end - VARIABLES);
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
