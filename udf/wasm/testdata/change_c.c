/* change: a trigger's function that stores the parts of its argument. The tests of package udf/wasm run it. */
#include "../../guest/c/locus.h"

LOCUS_MANIFEST("function change read-write json\n")

static unsigned char buf[(4 + 2 * 512) << 10];

LOCUS_EXPORT(locus_call)
uint64_t locus_call(uint32_t function, const unsigned char *arg, uint32_t len) {
    (void)function;
    locus_change c;
    if (!locus_json_change(arg, len, buf, sizeof buf, &c)) return locus_refuse(LOCUS_BAD_ARGUMENT, "the argument is not a change");
    uint64_t numbers[] = {c.timestamp, c.expires, (uint64_t)c.deleted, (uint64_t)c.retried, (uint64_t)c.truncated};
    locus_put("numbers", 7, numbers, sizeof numbers, 0);
    locus_put("key", 3, c.key, c.key_len, 0);
    if (c.value) locus_put("value", 5, c.value, c.value_len, 0);
    if (c.previous) locus_put("previous", 8, c.previous, c.previous_len, 0);
    return locus_bytes("null", 4);
}
