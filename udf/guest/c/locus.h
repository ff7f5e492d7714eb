/*
 * locus.h: functions for Locus in C, without a C library. Version 1 of the ABI (docs/reference/abi.md).
 *
 * A guest includes this header in one file, declares its functions with LOCUS_MANIFEST, and defines
 * locus_call, or the five entries of range functions (examples/guests/c/fieldsum.c), or the two of map functions
 * (locus_range_init, locus_map: docs/reference/abi.md). This is a complete guest that squares a number:
 *
 *     #include "locus.h"
 *     LOCUS_MANIFEST("function square pure json\n")
 *
 *     LOCUS_EXPORT(locus_call)
 *     uint64_t locus_call(uint32_t function, const unsigned char *arg, uint32_t len) {
 *         static char out[LOCUS_DIGITS];
 *         int64_t x;
 *         if (!locus_json_integer(arg, len, &x) || x != (int32_t)x)
 *             return locus_refuse(LOCUS_BAD_ARGUMENT, "a whole number of 32 bits is needed");
 *         return locus_bytes(out, locus_digits(out, x * x));
 *     }
 *
 * Build and register it:
 *
 *     clang --target=wasm32 -O2 -mbulk-memory -nostdlib -Wl,--no-entry -Wl,--stack-first -Wl,-z,stack-size=1048576 \
 *         -Wl,--strip-all -I udf/guest/c -o square.wasm square.c
 *     locus fn register square square.wasm
 *
 * This needs clang and lld. -I names the directory of this file. Register a module with several functions once for
 * each of them, under the function's name in the manifest. A module only needs the entries of the kinds that it has.
 *
 * The parameter function is the function's number in the manifest, from 0. Arguments and batches are valid until
 * the entry returns. The bytes that locus_bytes refers to must stay unchanged until the next entry. An instance serves
 * many calls, and globals keep their contents: store nothing in them from one call to the next.
 *
 * A guest that wants the keys of a call on several keys also defines this entry (examples/guests/c/transfer.c). The
 * keys follow the argument. They are packed, so they can go to locus_get_many as they are, and locus_next_value reads them:
 *
 *     LOCUS_EXPORT(locus_call_keys)
 *     uint64_t locus_call_keys(uint32_t function, const unsigned char *arg, uint32_t len, uint32_t keys_len) {
 *         for (const unsigned char *at = arg + len; at < arg + len + keys_len;) {
 *             uint32_t key_len;
 *             const unsigned char *key = locus_next_value(&at, &key_len);
 *             ...
 *
 * The command above gives the guest a stack of 1 MiB, so that the largest value, 512 KiB, fits in a local variable.
 * With --stack-first, a call that overflows the stack ends with an error that says so.
 */
#ifndef LOCUS_H
#define LOCUS_H

#include <stdint.h>

/* The buffer that the host writes to grows to the size that the host asks for, in new pages of memory. If LOCUS_INPUT
 * is defined before the include, the buffer is static and has that many bytes, and longer input is refused. A batch has
 * up to 64 KiB plus one record, and a record at most 4 KiB + 512 KiB. */
#ifdef LOCUS_INPUT
#define LOCUS_FIRST_INPUT LOCUS_INPUT
#else
#define LOCUS_FIRST_INPUT 4096
#endif

#define LOCUS_EXPORT(name) __attribute__((export_name(#name)))
#define LOCUS_IMPORT(name) __attribute__((import_module("locus"), import_name(#name)))

/* Compilers replace loops and assignments by calls of these functions. They are weak, so that the faster ones of a C
 * library are used if it is linked. */
#define LOCUS_BUILTIN __attribute__((weak, no_builtin)) void *
LOCUS_BUILTIN memcpy(void *to, const void *from, __SIZE_TYPE__ n) {
    for (unsigned char *t = to; n--;) *t++ = *(const unsigned char *)from, from = (const unsigned char *)from + 1;
    return to;
}
LOCUS_BUILTIN memmove(void *to, const void *from, __SIZE_TYPE__ n) {
    if (to <= from) return memcpy(to, from, n);
    while (n--) ((unsigned char *)to)[n] = ((const unsigned char *)from)[n];
    return to;
}
LOCUS_BUILTIN memset(void *to, int c, __SIZE_TYPE__ n) {
    for (unsigned char *t = to; n--;) *t++ = (unsigned char)c;
    return to;
}
#undef LOCUS_BUILTIN

/* Results of host functions that are not a length. After LOCUS_FAILED return at once: the call has failed. */
#define LOCUS_ABSENT (-1)
#define LOCUS_FAILED (-2)

/* The codecs of the argument of locus_send. */
#define LOCUS_RAW 0
#define LOCUS_JSON 1
#define LOCUS_PROTO 2

/* The ttl_ms of locus_put that keeps the expiry of the existing record. */
#define LOCUS_KEEP_TTL (-1)

/* Host functions. If they return a length above the given capacity, they copied nothing, and that length is needed. */
LOCUS_IMPORT(get)        int64_t locus_get(const void *key, uint32_t key_len, void *buf, uint32_t cap);
/* keys are packed: each is its length in 4 bytes, then the key (locus_pack_key), 1,024 keys at most. The values are
 * packed in the same way; a key that does not exist has the length 0xffffffff (locus_next_value). */
LOCUS_IMPORT(get_many)   int64_t locus_get_many(const void *keys, uint32_t keys_len, void *buf, uint32_t cap);
LOCUS_IMPORT(scan_open)  int32_t locus_scan_open(const void *start, uint32_t start_len, const void *end, uint32_t end_len);
LOCUS_IMPORT(scan_next)  int64_t locus_scan_next(int32_t scan, void *buf, uint32_t cap); /* a packed batch; 0: the end */
LOCUS_IMPORT(scan_close) void    locus_scan_close(int32_t scan);
LOCUS_IMPORT(put)        int32_t locus_put(const void *key, uint32_t key_len, const void *value, uint32_t value_len, int64_t ttl_ms);
LOCUS_IMPORT(delete)     int32_t locus_delete(const void *key, uint32_t key_len);
/* Sends a call of function to a key of keyspace: docs/reference/abi.md. */
LOCUS_IMPORT(send)       int32_t locus_send(const char *keyspace, uint32_t keyspace_len, const void *key, uint32_t key_len,
                                            const char *function, uint32_t function_len, int32_t codec, const void *arg, uint32_t arg_len);
LOCUS_IMPORT(emit)       int32_t locus_emit(const void *output, uint32_t len); /* in locus_map */
LOCUS_IMPORT(error)      void    locus_error(int64_t code, const char *msg, uint32_t len); /* then return */
LOCUS_IMPORT(log)        void    locus_log(const char *line, uint32_t len);
LOCUS_IMPORT(timestamp)  uint64_t locus_timestamp(void); /* milliseconds since 1970 << 16 | counter */
LOCUS_IMPORT(call_id)    void    locus_call_id(void *buf24);
LOCUS_IMPORT(key)        int64_t locus_key(void *buf, uint32_t cap);
LOCUS_IMPORT(caller)     int64_t locus_caller(void *buf, uint32_t cap); /* the name of the user who has called a procedure */
LOCUS_IMPORT(random)     void    locus_random(void *buf, uint32_t len);

/* A procedure is served by locus_call, and accesses the keyspaces of its manifest with these functions instead
 * (examples/guests/c/checkout.c). Its scans continue with locus_scan_next, which returns one record at a time. */
#define LOCUS_FOR_UPDATE 1 /* flag of locus_tx_get: take turns with other transactions that will write the key */
#define LOCUS_REVERSE 1    /* flag of locus_tx_scan_open */
#define LOCUS_TEXT(literal) "" literal, sizeof literal - 1 /* two arguments: a string and its length */
LOCUS_IMPORT(tx_get)       int64_t locus_tx_get(const char *keyspace, uint32_t keyspace_len, const void *key, uint32_t key_len,
                                                uint32_t flags, void *buf, uint32_t cap);
/* Like locus_get_many, with keys from locus_pack_tx_key. */
LOCUS_IMPORT(tx_get_many)  int64_t locus_tx_get_many(const void *keys, uint32_t keys_len, void *buf, uint32_t cap);
LOCUS_IMPORT(tx_scan_open) int32_t locus_tx_scan_open(const char *keyspace, uint32_t keyspace_len, const void *start, uint32_t start_len,
                                                      const void *end, uint32_t end_len, int32_t limit, uint32_t flags);
LOCUS_IMPORT(tx_put)       int32_t locus_tx_put(const char *keyspace, uint32_t keyspace_len, const void *key, uint32_t key_len,
                                                const void *value, uint32_t value_len);
LOCUS_IMPORT(tx_add)       int32_t locus_tx_add(const char *keyspace, uint32_t keyspace_len, const void *key, uint32_t key_len, int64_t n);
LOCUS_IMPORT(tx_delete)    int32_t locus_tx_delete(const char *keyspace, uint32_t keyspace_len, const void *key, uint32_t key_len);
/* A put that expires after ttl_ms, or at expires_ms since 1970. At least one of them is 0, and so is flags. */
LOCUS_IMPORT(tx_write)     int32_t locus_tx_write(const char *keyspace, uint32_t keyspace_len, const void *key, uint32_t key_len,
                                                  const void *value, uint32_t value_len, int64_t ttl_ms, int64_t expires_ms, uint32_t flags);
/* When a record expires, in milliseconds since 1970. 0: never, or there is no record. */
LOCUS_IMPORT(tx_expiry)    int64_t locus_tx_expiry(const char *keyspace, uint32_t keyspace_len, const void *key, uint32_t key_len);
/* Like locus_send, with the codec LOCUS_RAW or LOCUS_JSON. */
LOCUS_IMPORT(tx_send)      int32_t locus_tx_send(const char *keyspace, uint32_t keyspace_len, const void *key, uint32_t key_len,
                                                 const char *function, uint32_t function_len, int32_t codec, const void *arg, uint32_t arg_len);
/* Runs an operation on a table, queue or lock that is written as JSON (docs/reference/abi.md), and returns the length of its
 * result. It runs even if the result does not fit. With op_len 0, it only copies the previous result or refusal. */
LOCUS_IMPORT(tx_do)        int64_t locus_tx_do(const void *op, uint32_t op_len, void *buf, uint32_t cap);

/* The results of locus_tx_do for an operation that was refused, and has written nothing. The procedure can go on, or end with
 * the refusal's message: return locus_refuse(result, ""); */
#define LOCUS_REFUSED (-3) /* for any other reason */
#define LOCUS_DUPLICATE (-4)
#define LOCUS_NOT_FOUND (-5)
#define LOCUS_NOT_OWNER (-6)
#define LOCUS_NOT_HELD (-7)

/* The result of locus_call, locus_range_encode, locus_range_result and locus_map. */
static inline uint64_t locus_bytes(const void *p, uint32_t len) {
    return (uint64_t)(uint32_t)(uintptr_t)p << 32 | len;
}

/* The error code for an argument that can't be read. A function's own codes are above 0. */
#define LOCUS_BAD_ARGUMENT (-2)

static inline uint32_t locus_length(const char *s) {
    uint32_t n = 0;
    while (s[n]) n++;
    return n;
}

/* Ends an entry with an error: return locus_refuse(1, "no"); */
static inline uint64_t locus_refuse(int64_t code, const char *msg) {
    locus_error(code, msg, locus_length(msg));
    return 0;
}

/* One record of a packed batch. */
typedef struct {
    const unsigned char *key, *value;
    uint32_t key_len, value_len;
    uint64_t timestamp; /* when it was written */
    uint64_t expires;   /* 0: never */
} locus_record;

static inline uint64_t locus_load64(const unsigned char *p) {
    uint64_t v;
    __builtin_memcpy(&v, p, 8); /* one load: wasm is little endian and loads from any address */
    return v;
}

/* Reads the record at *at, advances *at to the next record, and returns 1, or 0 at the end of the batch:
 *
 *     locus_record r;
 *     for (const unsigned char *p = batch; locus_next(&p, batch + len, &r);) ...
 */
static inline int locus_next(const unsigned char **at, const unsigned char *end, locus_record *r) {
    const unsigned char *p = *at;
    if (p == end) return 0;
    uint64_t head = locus_load64(p);
    r->key_len = (uint32_t)(head & 0xffff);
    r->value_len = (uint32_t)(head >> 32);
    r->timestamp = locus_load64(p + 8);
    r->expires = 0;
    p += 16;
    if (head >> 16 & 1) {
        r->expires = locus_load64(p);
        p += 8;
    }
    r->key = p;
    r->value = p + r->key_len;
    *at = r->value + r->value_len;
    return 1;
}

/* A range or map function whose manifest has lines such as "column i64 delay\n" gets column batches instead of packed
 * batches: the host has already extracted these fields from the JSON records.
 *
 *     locus_column delay = locus_column_at(batch, 0);
 *     for (uint32_t row = 0, n = locus_rows(batch); row < n; row++)
 *         if (locus_column_has(delay, row)) sum += locus_column_int(delay, row);
 */
typedef struct {
    const unsigned char *batch, *values, *dictionary;
    const unsigned char *states; /* for each row: 0 missing or null, 1 present, 2 of the wrong type */
    uint32_t entries;            /* of the dictionary; codes are below this number */
} locus_column;

static inline uint32_t locus_column_load32(const unsigned char *p) {
    uint32_t v;
    __builtin_memcpy(&v, p, 4);
    return v;
}

/* The number of rows of a column batch. */
static inline uint32_t locus_rows(const unsigned char *batch) { return locus_column_load32(batch); }

/* A column by its position among the function's columns, from 0. */
static inline locus_column locus_column_at(const unsigned char *batch, uint32_t index) {
    uint32_t h[4];
    __builtin_memcpy(h, batch + 8 + 16 * index, sizeof h);
    return (locus_column){batch, batch + h[1], batch + h[2], batch + h[0], h[3]};
}

/* Whether a row has a value. If not, the functions below return 0 or an empty string. */
static inline int locus_column_has(locus_column c, uint32_t row) { return c.states[row] == 1; }

/* The value of an integer or bool column. Cast it for u64. */
static inline int64_t locus_column_int(locus_column c, uint32_t row) { return (int64_t)locus_load64(c.values + 8 * row); }

/* The value of an f32 or f64 column. */
static inline double locus_column_float(locus_column c, uint32_t row) {
    double v;
    __builtin_memcpy(&v, c.values + 8 * row, 8);
    return v;
}

/* The code in a string, json or key column. Within a batch, rows with the same code have the same string. */
static inline uint32_t locus_column_code(locus_column c, uint32_t row) { return locus_column_load32(c.values + 4 * row); }

/* The value of a string, json or key column. It is not terminated, and is valid until the entry returns. */
static inline const unsigned char *locus_column_string(locus_column c, uint32_t row, uint32_t *len) {
    const unsigned char *entry = c.dictionary + 4 * locus_column_code(c, row);
    *len = locus_column_load32(entry + 4) - locus_column_load32(entry);
    return c.batch + locus_column_load32(entry);
}

/* Appends a key, which is the concatenation of a and b, to the keys of a get_many. Returns the place for the next key. */
static inline unsigned char *locus_pack_key(unsigned char *at, const void *a, uint32_t a_len, const void *b, uint32_t b_len) {
    uint32_t n = a_len + b_len;
    __builtin_memcpy(at, &n, 4);
    memcpy(at + 4, a, a_len);
    memcpy(at + 4 + a_len, b, b_len);
    return at + 4 + n;
}

/* Appends a key of a keyspace to the keys of a tx_get_many. Returns the place for the next key. */
static inline unsigned char *locus_pack_tx_key(unsigned char *at, const char *keyspace, uint32_t keyspace_len, const void *key, uint32_t key_len) {
    return locus_pack_key(locus_pack_key(at, keyspace, keyspace_len, "", 0), key, key_len, "", 0);
}

/* Reads the value at *at in the answer of a get_many, and advances *at to the next one. 0: the key does not exist. */
static inline const unsigned char *locus_next_value(const unsigned char **at, uint32_t *len) {
    const unsigned char *value = *at + 4;
    __builtin_memcpy(len, *at, 4);
    if (*len == 0xffffffffu) {
        *len = 0;
        *at = value;
        return 0;
    }
    *at = value + *len;
    return value;
}

/* Reads a 64-bit number in decimal digits with an optional '-'. Returns 0 for any other text. */
static inline int locus_integer(const unsigned char *s, uint32_t len, int64_t *v) {
    uint32_t i = len > 0 && s[0] == '-';
    int negative = (int)i;
    if (i == len) return 0;
    int64_t sum = 0; /* negative, because INT64_MIN has no positive counterpart */
    for (; i < len; i++) {
        if (s[i] < '0' || s[i] > '9' || sum < INT64_MIN / 10 || __builtin_sub_overflow(sum * 10, (int64_t)(s[i] - '0'), &sum)) return 0;
    }
    return negative ? (*v = sum, 1) : !__builtin_sub_overflow((int64_t)0, sum, v);
}

/* Reads a JSON number without a fraction. Null and an empty text are the number 0. Returns 0 for any other text. */
static inline int locus_json_integer(const unsigned char *s, uint32_t len, int64_t *v) {
#define LOCUS_SPACE(c) ((c) == ' ' || (c) == '\t' || (c) == '\n' || (c) == '\r')
    *v = 0;
    if (len == 0) return 1;
    while (len && LOCUS_SPACE(*s)) s++, len--;
    while (len && LOCUS_SPACE(s[len - 1])) len--;
#undef LOCUS_SPACE
    if (len == 4 && s[0] == 'n' && s[1] == 'u' && s[2] == 'l' && s[3] == 'l') return 1;
    if (len > 1 && s[0] == '0') return 0; /* a leading zero */
    if (len > 2 && s[0] == '-' && s[1] == '0') return 0;
    return locus_integer(s, len, v);
}

/* Writes a number in decimal digits, at most LOCUS_DIGITS characters, and returns how many it wrote. */
#define LOCUS_DIGITS 20
static inline uint32_t locus_digits(char *to, int64_t v) {
    char digits[LOCUS_DIGITS];
    uint32_t n = 0, len = 0;
    uint64_t u = v < 0 ? 0 - (uint64_t)v : (uint64_t)v;
    if (v < 0) to[len++] = '-';
    do digits[n++] = (char)('0' + u % 10);
    while (u /= 10);
    while (n) to[len++] = digits[--n];
    return len;
}

/* JSON that is being written to a buffer:
 *
 *     locus_json op = {buf, sizeof buf, 0};
 *     locus_json_append(&op, LOCUS_TEXT("{\"op\":\"table.get\",\"table\":\"users\",\"key\":["));
 *     locus_json_quote(&op, name, name_len);
 *     locus_json_append(&op, LOCUS_TEXT("]}"));
 *     int64_t n = locus_tx_run(&op, record, sizeof record);
 */
typedef struct {
    char *buf;
    uint32_t cap, len; /* if len exceeds cap, the text did not fit, and needs that length */
} locus_json;

static inline void locus_json_append(locus_json *j, const void *s, uint32_t len) {
    if (j->len + len <= j->cap) __builtin_memcpy(j->buf + j->len, s, len);
    j->len += len;
}

/* Appends UTF-8 text as a JSON string. */
static inline void locus_json_quote(locus_json *j, const void *s, uint32_t len) {
    locus_json_append(j, "\"", 1);
    for (const unsigned char *p = s; len--; p++) {
        char escape[] = {'\\', 'u', '0', '0', (char)('0' + (*p >> 4)), "0123456789abcdef"[*p & 15]};
        if (*p < ' ' || *p == '"' || *p == '\\') locus_json_append(j, escape, sizeof escape);
        else locus_json_append(j, p, 1);
    }
    locus_json_append(j, "\"", 1);
}

/* locus_tx_do for a locus_json. It fails the call if the operation did not fit into its buffer. */
static inline int64_t locus_tx_run(const locus_json *op, void *buf, uint32_t cap) {
    if (op->len <= op->cap) return locus_tx_do(op->buf, op->len, buf, cap);
    locus_log(LOCUS_TEXT("an operation is longer than the buffer for it"));
    __builtin_trap();
}

/* Runs an operation with three strings, each after a part of text. The operation is built on the stack. */
static inline int64_t locus_tx_strings(const char *const text[3], const void *const s[3], const uint32_t len[3]) {
    locus_json op = {0, 0, 0};
    for (int pass = 0; pass < 2; pass++) { /* the first pass finds the length */
        op = (locus_json){__builtin_alloca(op.len), op.len, 0};
        for (int i = 0; i < 3; i++) locus_json_append(&op, text[i], locus_length(text[i])), locus_json_quote(&op, s[i], len[i]);
        locus_json_append(&op, "}", 1);
    }
    int64_t n = locus_tx_run(&op, 0, 0);
    return n < 0 ? n : 0;
}

/* These three return 0, or a negative result of locus_tx_do. The first adds a job with a payload of UTF-8 text to a queue. */
static inline int64_t locus_tx_enqueue(const char *keyspace, uint32_t keyspace_len, const char *queue, uint32_t queue_len, const void *payload, uint32_t len) {
    static const char *const text[] = {"{\"op\":\"queue.enqueue\",\"keyspace\":", ",\"queue\":", ",\"payload\":"};
    return locus_tx_strings(text, (const void *[]){keyspace, queue, payload}, (uint32_t[]){keyspace_len, queue_len, len});
}

/* Deletes a job, given the receipt of its claim. LOCUS_NOT_OWNER: the delivery has ended. */
static inline int64_t locus_tx_ack(const char *keyspace, uint32_t keyspace_len, const char *queue, uint32_t queue_len, const void *receipt, uint32_t len) {
    static const char *const text[] = {"{\"op\":\"queue.ack\",\"keyspace\":", ",\"queue\":", ",\"receipt\":"};
    return locus_tx_strings(text, (const void *[]){keyspace, queue, receipt}, (uint32_t[]){keyspace_len, queue_len, len});
}

/* Lets the procedure commit only while a fencing token, in decimal digits, holds a lock. LOCUS_NOT_HELD: it does not. */
static inline int64_t locus_tx_require_lock(const char *keyspace, uint32_t keyspace_len, const char *lock, uint32_t lock_len, const void *token, uint32_t len) {
    static const char *const text[] = {"{\"op\":\"lock.require\",\"keyspace\":", ",\"lock\":", ",\"token\":"};
    return locus_tx_strings(text, (const void *[]){keyspace, lock, token}, (uint32_t[]){keyspace_len, lock_len, len});
}

/* The argument of a trigger's function, which is declared "read-write json" or "procedure json": one write of one key. */
typedef struct {
    const unsigned char *key;
    const unsigned char *value;    /* 0 for a delete, but not for an empty value */
    const unsigned char *previous; /* only if the trigger asks for it; 0: there was no record */
    uint32_t key_len, value_len, previous_len;
    uint64_t timestamp; /* when it was written */
    uint64_t expires;   /* 0: never */
    int deleted;
    int retried;   /* it had become a dead task and was retried: later changes of the key may have been handled since */
    int truncated; /* with retried: previous was not kept, because with value it had more than 512 KiB */
} locus_change;

/* The parts of locus_json_change. A token is a punctuation mark, a string with its quotes, or a word; it is empty at the end. */
typedef struct {
    const unsigned char *p;
    uint32_t len;
} locus_token;

static inline locus_token locus_next_token(const unsigned char **at, const unsigned char *end) {
#define LOCUS_MARK(c) ((c) == '{' || (c) == '}' || (c) == ':' || (c) == ',')
    while (*at < end && **at <= ' ') ++*at;
    const unsigned char *start = *at, *p = start;
    if (p < end && *p == '"') {
        for (p++; end - p >= 8; p += 8) { /* skips words without a quote */
            uint64_t x = locus_load64(p) ^ 0x2222222222222222u;
            if ((x - 0x0101010101010101u) & ~x & 0x8080808080808080u) break;
        }
        while (p < end && *p != '"') p++;
        p = p < end ? p + 1 : start + 1; /* without its closing quote it is no string */
    } else if (p < end && LOCUS_MARK(*p)) {
        p++;
    } else {
        while (p < end && *p > ' ' && *p != '"' && !LOCUS_MARK(*p)) p++;
    }
#undef LOCUS_MARK
    *at = p;
    return (locus_token){start, (uint32_t)(p - start)};
}

static inline int locus_token_is(locus_token t, const char *s) {
    uint32_t i = 0;
    while (i < t.len && s[i] && t.p[i] == (unsigned char)s[i]) i++;
    return i == t.len && !s[i];
}

static inline int locus_token_bool(locus_token t, int *v) { return (*v = locus_token_is(t, "true")) || locus_token_is(t, "false"); }

static inline int locus_token_number(locus_token t, uint64_t *v) {
    *v = 0;
    for (uint32_t i = 0; i < t.len; i++) {
        if (t.p[i] < '0' || t.p[i] > '9' || *v > UINT64_MAX / 10 || __builtin_add_overflow(*v * 10, (uint64_t)(t.p[i] - '0'), v)) return 0;
    }
    return t.len > 0;
}

/* Decodes null, or a string in base64 to *to, which it advances up to end. */
static inline int locus_token_bytes(locus_token t, unsigned char **to, unsigned char *end, const unsigned char **v, uint32_t *len) {
    *v = 0, *len = 0;
    if (locus_token_is(t, "null")) return 1;
    if (t.len % 4 != 2 || t.p[0] != '"') return 0;
    /* A table and four digits at a time, so that the largest change fits into a call's fuel. */
    static const char alphabet[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    static signed char digit[256]; /* -1: none */
    if (!digit[0]) {
        for (int c = 0; c < 256; c++) digit[c] = -1;
        for (int i = 0; i < 64; i++) digit[(int)alphabet[i]] = (signed char)i;
    }
    const unsigned char *p = t.p + 1, *stop = t.p + t.len - 1;
    for (int i = 0; i < 2 && stop[-1] == '='; i++) stop--;
    if ((uint32_t)(stop - p) * 3 / 4 > (uint32_t)(end - *to)) return 0;
    unsigned char *out = *to;
    uint32_t all = 0, rest = (uint32_t)(stop - p) % 4; /* all has its top bit set after a byte that is no digit */
#define LOCUS_DIGIT(i) ((uint32_t)digit[p[i]] << (18 - 6 * (i)))
    for (stop -= rest; p != stop; p += 4, out += 3) {
        uint32_t group = LOCUS_DIGIT(0) | LOCUS_DIGIT(1) | LOCUS_DIGIT(2) | LOCUS_DIGIT(3);
        all |= group;
        out[0] = (unsigned char)(group >> 16), out[1] = (unsigned char)(group >> 8), out[2] = (unsigned char)group;
    }
    for (uint32_t i = 0, group = 0; i < rest; i++) {
        all |= group |= LOCUS_DIGIT(i);
        if (i > 0) *out++ = (unsigned char)(group >> (24 - 8 * i));
    }
#undef LOCUS_DIGIT
    if (all >> 31) return 0;
    *v = *to, *to = out;
    *len = (uint32_t)(*to - *v);
    return 1;
}

/* Reads the argument of a trigger's function (docs/reference/abi.md). Key, value and previous value are decoded to buf, for which 3/4 of
 * len is enough. Returns 0 if the text is not a change, or if they don't fit. */
static inline int locus_json_change(const unsigned char *s, uint32_t len, void *buf, uint32_t cap, locus_change *c) {
    const unsigned char *end = s + len;
    unsigned char *to = buf, *full = to + cap;
    *c = (locus_change){0};
    if (!locus_token_is(locus_next_token(&s, end), "{")) return 0;
    locus_token after;
    do {
        locus_token name = locus_next_token(&s, end), colon = locus_next_token(&s, end), v = locus_next_token(&s, end);
        int ok = locus_token_is(name, "\"key\"")       ? locus_token_bytes(v, &to, full, &c->key, &c->key_len)
               : locus_token_is(name, "\"value\"")     ? locus_token_bytes(v, &to, full, &c->value, &c->value_len)
               : locus_token_is(name, "\"previous\"")  ? locus_token_bytes(v, &to, full, &c->previous, &c->previous_len)
               : locus_token_is(name, "\"timestamp\"") ? locus_token_number(v, &c->timestamp)
               : locus_token_is(name, "\"expires\"")   ? locus_token_number(v, &c->expires)
               : locus_token_is(name, "\"deleted\"")   ? locus_token_bool(v, &c->deleted)
               : locus_token_is(name, "\"retried\"")   ? locus_token_bool(v, &c->retried)
               : locus_token_is(name, "\"truncated\"") ? locus_token_bool(v, &c->truncated)
               : name.len > 0 && name.p[0] == '"'; /* a later release may add fields */
        if (!ok || !locus_token_is(colon, ":")) return 0;
        after = locus_next_token(&s, end);
    } while (locus_token_is(after, ","));
    return locus_token_is(after, "}") && locus_next_token(&s, end).len == 0 && c->key;
}

/* The buffer that the host writes to: at first a small static one, later new pages at the end of the memory. */
static unsigned char locus_first_input[LOCUS_FIRST_INPUT];
static unsigned char *locus_input = locus_first_input;
static uint32_t locus_input_len = LOCUS_FIRST_INPUT;

static inline void *locus_input_of(uint32_t n) {
#ifdef LOCUS_INPUT
    return n <= locus_input_len ? locus_input : 0;
#else
    if (n > locus_input_len) {
        uint32_t end = (uint32_t)(uintptr_t)locus_input + locus_input_len;
        int is_last = end == __builtin_wasm_memory_size(0) << 16;
        uint32_t pages = (n - (is_last ? locus_input_len : 0) - 1) / 65536 + 1;
        __SIZE_TYPE__ at = __builtin_wasm_memory_grow(0, pages);
        if (at == (__SIZE_TYPE__)-1) return 0;
        if (!is_last) locus_input = (unsigned char *)(at << 16), locus_input_len = 0;
        locus_input_len += pages << 16;
    }
    return locus_input;
#endif
}

/* Defines the exports that every guest has. entries is a string of lines "function NAME KIND CODEC\n" with
 * KIND pure, read-only, read-write, procedure, range or map, and CODEC raw, json or proto. The lines with the capabilities of a
 * function, for example "reads accounts/\n", follow the function's line. */
#define LOCUS_MANIFEST(entries)                                                                     \
    static const char locus_manifest_text[] = "locus 1\n" entries;                                  \
    LOCUS_EXPORT(locus_abi_version) int32_t locus_abi_version(void) { return 1; }                   \
    LOCUS_EXPORT(locus_describe) uint64_t locus_describe(void) {                                    \
        return locus_bytes(locus_manifest_text, sizeof locus_manifest_text - 1);                    \
    }                                                                                               \
    LOCUS_EXPORT(locus_alloc) void *locus_alloc(uint32_t n) { return locus_input_of(n); }

#endif
