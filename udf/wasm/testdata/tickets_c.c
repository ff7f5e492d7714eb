/* The procedures that package conformance describes, and one that runs its argument as an operation. */
#include "../../guest/c/locus.h"

LOCUS_MANIFEST("function reserve procedure raw\n"
               "table box:seats\nkeyspace mail\nkeyspace default\nsends note\nas-caller\n"
               "function insert procedure raw\ntable box:seats\n"
               "function mirror procedure json\nkeyspace mirror\n"
               "function do procedure raw\ntable box:seats\n"
               "function read view raw\ntable box:seats\n")

static char text[1024], caller[64];
static uint32_t caller_len;

static int64_t insert(locus_token seat) {
    locus_json op = {text, sizeof text, 0};
    locus_json_append(&op, LOCUS_TEXT("{\"op\":\"table.insert\",\"table\":\"box:seats\",\"record\":{\"tenant\":\"acme\",\"seat\":"));
    locus_json_quote(&op, seat.p, seat.len);
    locus_json_append(&op, LOCUS_TEXT(",\"holder\":"));
    locus_json_quote(&op, caller, caller_len);
    locus_json_append(&op, LOCUS_TEXT("}}"));
    return locus_tx_run(&op, 0, 0);
}

/* Runs an operation without room for its result, and then fetches the result. */
static uint64_t answer(const void *op, uint32_t len) {
    int64_t n = locus_tx_do(op, len, 0, 0);
    if (n < 0) return locus_refuse(n, "");
    n = locus_tx_do(0, 0, text, sizeof text);
    return locus_bytes(text, n > (int64_t)sizeof text ? 0 : n);
}

static locus_token line(const unsigned char **at, const unsigned char *end) {
    locus_token t = {*at, 0};
    while (*at < end && *(*at)++ != '\n') t.len++;
    return t;
}

static uint64_t reserve(const unsigned char *arg, const unsigned char *end) {
    locus_token seat = line(&arg, end), receipt = line(&arg, end), token = line(&arg, end);
    int64_t n = locus_tx_require_lock(LOCUS_TEXT("default"), LOCUS_TEXT("sales"), token.p, token.len);
    if (n >= 0) n = locus_tx_ack(LOCUS_TEXT("mail"), LOCUS_TEXT("requests"), receipt.p, receipt.len);
    if (n >= 0) n = insert(seat);
    if (n == LOCUS_DUPLICATE) return locus_bytes(LOCUS_TEXT("taken"));
    if (n >= 0) n = locus_tx_enqueue(LOCUS_TEXT("mail"), LOCUS_TEXT("outbox"), seat.p, seat.len);
    if (n >= 0) n = locus_tx_enqueue(LOCUS_TEXT("mail"), LOCUS_TEXT("outbox"), caller, caller_len);
    if (n < 0) return locus_refuse(n, "");

    /* An error of the transaction fails the call, so these need no checks. */
    int64_t deadline = locus_tx_expiry(LOCUS_TEXT("default"), LOCUS_TEXT("deadline"));
    locus_tx_write(LOCUS_TEXT("default"), LOCUS_TEXT("offer"), seat.p, seat.len, 0, deadline, 0);
    locus_tx_write(LOCUS_TEXT("default"), LOCUS_TEXT("hold"), seat.p, seat.len, 3600000, 0, 0);
    locus_tx_send(LOCUS_TEXT("default"), LOCUS_TEXT("note"), LOCUS_TEXT("note"), LOCUS_RAW, seat.p, seat.len);

    locus_json op = {text, sizeof text, 0};
    locus_json_append(&op, LOCUS_TEXT("{\"op\":\"table.list\",\"table\":\"box:seats\",\"index\":\"holder\",\"equal\":[\"acme\","));
    locus_json_quote(&op, caller, caller_len);
    locus_json_append(&op, LOCUS_TEXT("]}"));
    return answer(op.buf, op.len);
}

LOCUS_EXPORT(locus_call)
uint64_t locus_call(uint32_t function, const unsigned char *arg, uint32_t len) {
    caller_len = (uint32_t)locus_caller(caller, sizeof caller);
    if (function == 0) return reserve(arg, arg + len);
    if (function == 1) {
        int64_t n = insert((locus_token){arg, len});
        return n < 0 ? locus_refuse(n, "") : 0;
    }
    if (function >= 3) return answer(arg, len);
    locus_change c;
    if (!locus_json_change(arg, len, text, sizeof text, &c)) return locus_refuse(LOCUS_BAD_ARGUMENT, "a change is needed");
    locus_tx_put(LOCUS_TEXT("mirror"), c.key, c.key_len, c.value, c.value_len);
    return locus_bytes(LOCUS_TEXT("null"));
}
