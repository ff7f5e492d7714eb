/* The methods of a counter. Its key is a prefix and a tuple, in the encoding of the SDK's tuple.ts. */
#include "imports.h"
#include "methods.h"

enum { TUPLE_ZERO = 0x18, TUPLE_STRING = 0x41 };

/* pack_string refuses a string with a zero byte, which would need an escape. */
static bool pack_string(Buffer *b, Value v) {
    uint32_t start = b->n;
    if (!append_byte(b, TUPLE_STRING) || !encode(b, v, TEXT)) return false;
    for (uint32_t i = start; i < b->n; i++) {
        if (b->p[i] == 0) return false;
    }
    return append(b, "\0\1", 2);
}

static bool pack_integer(Buffer *b, int64_t n) {
    int size = 0;
    for (int64_t rest = n; rest != 0; rest /= 256) size++;
    bool ok = append_byte(b, n < 0 ? TUPLE_ZERO - size : TUPLE_ZERO + size);

    if (n < 0) n--;
    while (ok && size-- > 0) ok = append_byte(b, n >> 8 * size);
    return ok;
}

static Value read_total(Slice key) {
    int64_t n = locus_tx_get(0, 0, key.p, key.n, 0, REPLY, REPLY_SIZE); /* every value fits */
    if (n == FAILED) return throw_host_failure();
    Value total = n == ABSENT ? NULL_VALUE : read_json((Slice){REPLY, n});
    return total == NULL_VALUE ? INT(0) : total;
}

/* The arguments are the prefix, the transaction, the amount of an add, and the elements of the tuple. */
Value run_counter(MethodID id, int count, const Value *arguments) {
    int64_t amount;
    if (!is_original(arguments[1], $keyspace)) return UNUSUAL;
    if (id == ADD && !to_integer(arguments[2], &amount)) return UNUSUAL;

    Buffer b = STACK_BUFFER;
    bool ok = encode(&b, arguments[0], BYTES);
    for (int i = id == ADD ? 3 : 2; ok && i < count; i++) {
        int64_t n;
        ok = to_integer(arguments[i], &n) ? pack_integer(&b, n) : pack_string(&b, arguments[i]);
    }

    Value result = UNDEFINED;
    if (!ok) result = UNUSUAL;
    else if (id == TOTAL) result = read_total((Slice){b.p, b.n});
    else if (locus_tx_add(0, 0, b.p, b.n, amount) == FAILED) result = throw_host_failure();
    free_buffer(&b);
    return result;
}
