/* The module of package listapp, which describes it. */
#include "../../../../udf/guest/c/locus.h"

#define JSON(...) #__VA_ARGS__

/* All four functions have the same code. They differ in how a node runs them. */
LOCUS_MANIFEST("app " JSON({
    "tables": [{"name": "lists", "key": ["shard:integer", "name:string"], "partition": "shard"}],
    "functions": [
        {"name": "append-within", "partition": "shard"}, {"name": "append-across", "partition": "shard", "unconfined": true},
        {"name": "read-within", "partition": "shard"}, {"name": "read-across"}]}) "\n"
    "function append-within procedure json\n" "function append-across procedure json\n"
    "function read-within view json\n" "function read-across view json\n")

static unsigned char row[4096];
static char text[4096], results[8 * sizeof row];

/* Returns the value of the next field with a quoted name, or an empty string if there is none. */
static locus_token field(const unsigned char **at, const unsigned char *end, const char *name) {
    for (locus_token t; (t = locus_next_token(at, end)).len;) {
        if (!locus_token_is(t, name)) continue;
        locus_next_token(at, end); /* the colon */
        return locus_next_token(at, end);
    }
    return (locus_token){(const unsigned char *)"\"\"", 2};
}

/* Runs an operation in whose text each $ stands for the next value, and leaves its result in row. */
static int64_t run(const char *pattern, const locus_token *values) {
    locus_json op = {text, sizeof text, 0};
    for (; *pattern; pattern++) {
        if (*pattern != '$') locus_json_append(&op, pattern, 1);
        else locus_json_append(&op, values->p, values->len), values++;
    }
    int64_t n = locus_tx_run(&op, row, sizeof row);
    return n > (int64_t)sizeof row ? LOCUS_BAD_ARGUMENT : n;
}

LOCUS_EXPORT(locus_call)
uint64_t locus_call(uint32_t function, const unsigned char *arg, uint32_t len) {
    (void)function;
    const unsigned char *end = arg + len;
    locus_json out = {results, sizeof results, 0};
    for (locus_token name; (name = field(&arg, end, "\"name\"")).len > 2;) {
        locus_token shard = field(&arg, end, "\"shard\""), added = field(&arg, end, "\"numbers\"");
        int64_t n = run(JSON({"op": "table.get", "table": ":lists", "key": [$, $]}), (locus_token[]){shard, name});
        if (n < 0) return locus_refuse(n, "the get has failed");
        const unsigned char *at = row;
        locus_token old = field(&at, row + n, "\"numbers\"");
        locus_json_append(&out, out.len ? "," : "[", 1);
        locus_json_append(&out, old.p, old.len);
        if (added.len == 2) continue;
        /* The two strings become one without the quotes between them. */
        n = run(JSON({"op": "table.put", "table": ":lists", "record": {"shard": $, "name": $, "numbers": $$}}),
                (locus_token[]){shard, name, {old.p, old.len - 1}, {added.p + 1, added.len - 1}});
        if (n < 0) return locus_refuse(n, "the put has failed");
    }
    locus_json_append(&out, "]", 1);
    return out.len > out.cap ? locus_refuse(LOCUS_BAD_ARGUMENT, "too many steps") : locus_bytes(results, out.len);
}
