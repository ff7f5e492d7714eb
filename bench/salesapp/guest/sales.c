/* The module of package salesapp, which describes it. */
#include "../../../udf/guest/c/locus.h"

#define JSON(...) #__VA_ARGS__

/* Each function exists for the table seats, at an even position, and then for orders. */
LOCUS_MANIFEST("app " JSON({
    "tables": [
        {"name": "seats", "key": ["tenant:integer", "seat:integer"], "required": ["buyer"],
         "indexes": [{"name": "edition0", "fields": ["tenant", "buyer:string"]}]},
        {"name": "orders", "key": ["tenant:integer", "seat:integer"], "partition": "tenant",
         "indexes": [{"name": "byBuyer", "fields": ["tenant", "buyer:string"]}]}],
    "queues": ["mail"], "counters": ["reminded", "tallied"],
    "functions": [
        {"name": "sell-seats"}, {"name": "sell-orders", "partition": "tenant", "shared": ["reminded"]},
        {"name": "remind-seats", "internal": true},
        {"name": "remind-orders", "internal": true, "partition": "tenant", "shared": ["reminded"]},
        {"name": "tally-seats", "trigger": "seats"}, {"name": "tally-orders", "trigger": "orders"},
        {"name": "count-seats"}, {"name": "count-orders", "partition": "tenant"}]}) "\n"
    "function sell-seats procedure json\n" "function sell-orders procedure json\n"
    "function remind-seats procedure json\n" "function remind-orders procedure json\n"
    "function tally-seats procedure json\n" "function tally-orders procedure json\n"
    "function count-seats view json\n" "function count-orders view json\n")

enum { SELL, REMIND, TALLY, COUNT };
static char text[1024], result[1024];

/* Runs an operation in whose text @ stands for a table and $ for a value. */
static int64_t run(const char *pattern, const char *table, locus_token value) {
    locus_json op = {text, sizeof text, 0};
    for (; *pattern; pattern++) {
        if (*pattern == '@') locus_json_append(&op, table, locus_length(table));
        else if (*pattern == '$') locus_json_append(&op, value.p, value.len);
        else locus_json_append(&op, pattern, 1);
    }
    return locus_tx_run(&op, result, sizeof result);
}

static uint64_t sell(const char *table, locus_token sale) {
    int64_t n = run(JSON({"op": "table.insert", "table": ":@", "record": $}), table, sale);
    if (n == LOCUS_DUPLICATE) return locus_bytes(LOCUS_TEXT("false"));
    if (n >= 0) n = locus_tx_enqueue(LOCUS_TEXT(""), LOCUS_TEXT("mail"), sale.p, sale.len);
    if (n >= 0) n = run(JSON({"op": "call.later", "function": ":remind-@", "argument": $, "delay": "200ms"}), table, sale);
    return n < 0 ? locus_refuse(n, "") : locus_bytes(LOCUS_TEXT("true"));
}

/* Adds 1 under the packed tuple (null, 3, counter, sale). */
static uint64_t add(const char *counter, const void *sale, uint32_t len) {
    locus_json key = {text, sizeof text, 0};
    locus_json_append(&key, LOCUS_TEXT("\x01\x19\x03\x41"));
    locus_json_append(&key, counter, locus_length(counter));
    locus_json_append(&key, LOCUS_TEXT("\x00\x01\x41"));
    locus_json_append(&key, sale, len);
    locus_json_append(&key, LOCUS_TEXT("\x00\x01"));
    locus_tx_add(LOCUS_TEXT(""), key.buf, key.len, 1);
    return locus_bytes(LOCUS_TEXT("null"));
}

LOCUS_EXPORT(locus_call)
uint64_t locus_call(uint32_t function, const unsigned char *arg, uint32_t len) {
    const char *table = function % 2 ? "orders" : "seats";
    locus_token value = {arg, len};
    locus_change c;
    switch (function / 2) {
    case SELL: return sell(table, value);
    case REMIND: return add("reminded", arg, len);
    case TALLY:
        if (!locus_json_change(arg, len, result, sizeof result, &c)) return locus_refuse(LOCUS_BAD_ARGUMENT, "a change is needed");
        return add("tallied", c.value, c.value_len);
    }
    const unsigned char *at = arg;
    for (int i = 0; i < 4; i++) value = locus_next_token(&at, arg + len); /* the value of the first field, which is the tenant */
    int64_t n = run(function % 2 ? JSON({"op": "table.count", "table": ":@", "index": "byBuyer", "equal": [$]})
                                 : JSON({"op": "table.count", "table": ":@", "index": "edition0", "equal": [$]}), table, value);
    return n < 0 ? locus_refuse(n, "") : locus_bytes(result, n);
}
