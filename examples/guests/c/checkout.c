/*
 * checkout: a procedure that turns a customer's cart into an order, and returns the order's key. ../go/checkout describes
 * the records.
 */
#include "../../../udf/guest/c/locus.h"

LOCUS_MANIFEST("function checkout procedure raw\n"
               "keyspace carts\nkeyspace orders\nkeyspace stock\nkeyspace sales\n"
               "keyspace prices read-only\nkeyspace discounts read-only\n")

#define MAX_KEY 4096
#define FIRST_ORDER 1000000001

/* These functions return 0 if the call has failed. An error of the host takes precedence over that of locus_refuse. */
static int bad_number(void) { return (int)locus_refuse(3, "a record is not a valid number"); }

/* Parses an integer from 0 to 2^31-1. A missing record is 0. */
static int number(const unsigned char *value, uint32_t len, int64_t *n) {
    *n = 0;
    return !value || (locus_integer(value, len, n) && *n >= 0 && *n <= INT32_MAX) || bad_number();
}

/* Reads the next record of a scan. At the end, its key is 0. */
static int next(int32_t scan, locus_record *r) {
    static unsigned char batch[MAX_KEY + 64];
    const unsigned char *at = batch;
    int64_t n = locus_scan_next(scan, batch, sizeof batch);
    if (n < 0 || n > (int64_t)sizeof batch) return bad_number();
    if (!locus_next(&at, batch + n, r)) r->key = 0;
    return 1;
}

/* Takes a quantity of a product from the stock, and adds its cost to the total. */
static int sell(const unsigned char *product, uint32_t len, int64_t quantity, int64_t *total) {
    static unsigned char keys[2 * MAX_KEY + 64];
    unsigned char buf[64], *end = locus_pack_tx_key(keys, LOCUS_TEXT("prices"), product, len);
    end = locus_pack_tx_key(end, LOCUS_TEXT("discounts"), product, len);
    int64_t terms[2], left, n = locus_tx_get_many(keys, (uint32_t)(end - keys), buf, sizeof buf);
    if (n < 0 || n > (int64_t)sizeof buf) return bad_number();
    const unsigned char *at = buf;
    for (int i = 0; i < 2; i++) {
        uint32_t size;
        const unsigned char *value = locus_next_value(&at, &size);
        if (!number(value, size, &terms[i])) return 0;
    }
    n = locus_tx_get(LOCUS_TEXT("stock"), product, len, LOCUS_FOR_UPDATE, buf, sizeof buf);
    if (n == LOCUS_FAILED || n > (int64_t)sizeof buf) return bad_number();
    if (!number(n == LOCUS_ABSENT ? 0 : buf, (uint32_t)n, &left)) return 0;
    if (left < quantity) return (int)locus_refuse(2, "sold out");
    *total += quantity * (terms[0] - terms[1]);
    return locus_tx_put(LOCUS_TEXT("stock"), product, len, buf, locus_digits((char *)buf, left - quantity)) == 0 &&
           locus_tx_add(LOCUS_TEXT("sales"), product, len, quantity) == 0;
}

LOCUS_EXPORT(locus_call)
uint64_t locus_call(uint32_t function, const unsigned char *arg, uint32_t arg_len) {
    static char start[MAX_KEY + 1 + LOCUS_DIGITS], end[MAX_KEY + 1];
    (void)function, (void)arg, (void)arg_len;
    uint32_t len = (uint32_t)locus_key(start, MAX_KEY);
    memcpy(end, start, len);
    start[len] = '/', end[len] = '/' + 1;
    len++;

    locus_record r;
    int64_t total = 0, quantity, last = FIRST_ORDER - 1;
    int32_t cart = locus_tx_scan_open(LOCUS_TEXT("carts"), start, len, end, len, 0, 0);
    if (!next(cart, &r)) return 0;
    if (!r.key) return locus_refuse(1, "the cart is empty");
    while (r.key) {
        if (!number(r.value, r.value_len, &quantity) || !sell(r.key + len, r.key_len - len, quantity, &total)) return 0;
        if (locus_tx_delete(LOCUS_TEXT("carts"), r.key, r.key_len) < 0 || !next(cart, &r)) return 0;
    }

    if (!next(locus_tx_scan_open(LOCUS_TEXT("orders"), start, len, end, len, 1, LOCUS_REVERSE), &r)) return 0;
    if (r.key && !number(r.key + len, r.key_len - len, &last)) return 0;
    len += locus_digits(start + len, last + 1);
    char digits[LOCUS_DIGITS];
    locus_tx_put(LOCUS_TEXT("orders"), start, len, digits, locus_digits(digits, total));
    return locus_bytes(start, len);
}
