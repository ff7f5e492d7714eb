/*
 * transfer: moves an amount from one account to another. ../go/transfer and ../rust/transfer.rs are the same.
 *
 * Called on a group, which is what the names of its accounts begin with, it takes the argument "FROM TO AMOUNT". Called
 * on the keys of two accounts, in whatever ranges, it takes "AMOUNT". The result is the two balances. An account is a
 * decimal number under its key.
 */
#include "../../../udf/guest/c/locus.h"

LOCUS_MANIFEST("function transfer read-write raw\n"
               "reads accounts/\n"
               "writes accounts/\n"
               "limit result 64\n")

enum { NOT_ENOUGH = 1, NO_ACCOUNT, NOT_A_NUMBER, TOO_MUCH };
enum { MAX_GROUP = 256, MAX_NAME = 64 };

#define BAD_ARGUMENT \
    locus_refuse(LOCUS_BAD_ARGUMENT, "the argument must be FROM TO AMOUNT, an amount of at least 1 between two accounts")

typedef struct {
    const unsigned char *p;
    uint32_t len;
} word;

/* Takes what stands before the next space, or the end. */
static word take(word *rest) {
    word w = {rest->p, 0};
    while (w.len < rest->len && w.p[w.len] != ' ') w.len++;
    uint32_t n = w.len + (w.len < rest->len);
    rest->p += n;
    rest->len -= n;
    return w;
}

static int equal(word a, word b) {
    if (a.len != b.len) return 0;
    for (uint32_t i = 0; i < a.len; i++)
        if (a.p[i] != b.p[i]) return 0;
    return 1;
}

static word next_key(const unsigned char **at) {
    word w;
    w.p = locus_next_value(at, &w.len);
    return w;
}

static int set(word key, int64_t balance) {
    static char value[LOCUS_DIGITS];
    return locus_put(key.p, key.len, value, locus_digits(value, balance), 0);
}

/* Moves an amount between two packed keys. */
static uint64_t move(const unsigned char *keys, uint32_t keys_len, int64_t amount) {
    static unsigned char values[256];
    static char out[2 * LOCUS_DIGITS + 1];
    int64_t balance[2], n = locus_get_many(keys, keys_len, values, sizeof values);
    if (n < 0) return 0;
    if (n > (int64_t)sizeof values) return locus_refuse(NOT_A_NUMBER, "an account does not hold a decimal number");
    const unsigned char *at = values;
    for (int i = 0; i < 2; i++) {
        uint32_t digits;
        const unsigned char *value = locus_next_value(&at, &digits);
        if (!value) return locus_refuse(NO_ACCOUNT, "there is no such account");
        if (!locus_integer(value, digits, &balance[i]))
            return locus_refuse(NOT_A_NUMBER, "an account does not hold a decimal number");
    }
    if (balance[0] < amount) return locus_refuse(NOT_ENOUGH, "there is not enough in the account");
    balance[0] -= amount;
    if (__builtin_add_overflow(balance[1], amount, &balance[1])) return locus_refuse(TOO_MUCH, "the account can't hold that much");

    if (set(next_key(&keys), balance[0]) < 0 || set(next_key(&keys), balance[1]) < 0) return 0;
    uint32_t size = locus_digits(out, balance[0]);
    out[size++] = ' ';
    return locus_bytes(out, size + locus_digits(out + size, balance[1]));
}

LOCUS_EXPORT(locus_call)
uint64_t locus_call(uint32_t function, const unsigned char *arg, uint32_t len) {
    static unsigned char group[MAX_GROUP], keys[2 * (4 + MAX_GROUP + MAX_NAME)];
    word rest = {arg, len}, from = take(&rest), to = take(&rest);
    int64_t amount;
    (void)function;
    if (!locus_integer(rest.p, rest.len, &amount) || amount < 1 || from.len == 0 || to.len == 0 || from.len > MAX_NAME ||
        to.len > MAX_NAME || equal(from, to))
        return BAD_ARGUMENT;

    int64_t n = locus_key(group, sizeof group);
    if (n > (int64_t)sizeof group) return locus_refuse(0, "the group's name is too long");
    unsigned char *end = locus_pack_key(keys, group, (uint32_t)n, from.p, from.len);
    end = locus_pack_key(end, group, (uint32_t)n, to.p, to.len);
    return move(keys, (uint32_t)(end - keys), amount);
}

LOCUS_EXPORT(locus_call_keys)
uint64_t locus_call_keys(uint32_t function, const unsigned char *arg, uint32_t len, uint32_t keys_len) {
    const unsigned char *keys = arg + len, *end = keys + keys_len, *at = keys;
    word from = next_key(&at), to = at < end ? next_key(&at) : from;
    int64_t amount;
    (void)function;
    if (!locus_integer(arg, len, &amount) || amount < 1 || at < end || equal(from, to))
        return locus_refuse(LOCUS_BAD_ARGUMENT, "the keys must be two accounts, and the argument an amount of at least 1");
    return move(keys, keys_len, amount);
}
