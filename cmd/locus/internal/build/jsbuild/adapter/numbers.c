/* Reads and writes JSON numbers so that one which a function does not touch stays as it was.
 *
 * An integer beyond 2^53 becomes a bigint, and a number with more digits than a double has becomes the SDK's Decimal. Any other
 * number is an ordinary one, and its spelling is remembered until the call ends. That keeps 1.10 and 2.0, and saves most of the
 * fuel for writing floats.
 *
 * A spelling is looked up by the double and by its place, then by the double and the field's name, and then by the double alone.
 * So it also survives a copy such as {...record}. The engine tags 2 as an integer and 2.0 as a float, and copies keep the tag.
 *
 * Invariant: all remembered spellings of a double have the same digits, or are both ways to print that double, such as 19.99
 * and 19.989999999999998. A lookup can thus miss a spelling, but not a value. */
#include "adapter.h"

#define MAX_SAFE 9007199254740991

typedef struct Spelling {
    struct Spelling *next;
    /* holder and key are 0 in the first spelling of a double, and holder is 0 in the first one under another name. */
    Place place;
    Value value;
    uint32_t n;
    Byte text[];
} Spelling;

bool keep_spellings;
static Spelling **buckets;
static uint32_t bucket_count, spelling_count;

void reset_spellings(void) { buckets = 0, bucket_count = spelling_count = 0; }

void free_spellings(void) {
    for (uint32_t i = 0; i < bucket_count; i++) {
        for (Spelling *s = buckets[i], *next; s; s = next) next = s->next, free(s);
    }
    free(buckets);
    reset_spellings();
}

static Spelling **bucket(Value v, uint32_t holder, Atom key) {
    uint64_t hash = (v ^ v >> 32 ^ (uint64_t)holder << 16 ^ key) * 0x9e3779b97f4a7c15;
    return &buckets[(hash >> 32) * bucket_count >> 32];
}

static void link(Spelling *s) {
    Spelling **head = bucket(s->value, s->place.holder, s->place.key);
    s->next = *head, *head = s;
}

static bool add_buckets(void) {
    uint32_t old_count = bucket_count, count = 4 * old_count + 16;
    Spelling **old = buckets, **more = calloc(count, sizeof *more);
    if (!more) return false;
    buckets = more, bucket_count = count;
    for (uint32_t i = 0; i < old_count; i++) {
        for (Spelling *s = old[i], *next; s; s = next) next = s->next, link(s);
    }
    free(old);
    return true;
}

/* find returns the pointer to a spelling, which points to 0 if there is none. */
static Spelling **find(Value v, uint32_t holder, Atom key) {
    Spelling **s = bucket(v, holder, key);
    while (*s && ((*s)->value != v || (*s)->place.holder != holder || (*s)->place.key != key)) s = &(*s)->next;
    return s;
}

/* find_near returns the spelling for a place, or else for its name, given the first spelling of the double. */
static Spelling *find_near(Spelling *first, const Place *at) {
    Spelling *s = *find(first->value, at->holder, at->key);
    return s ? s : first->place.name == at->name ? first : *find(first->value, 0, at->name);
}

/* digits_of returns the significant digits of a number that has at most 17, with zeros appended to make 17. */
static uint64_t digits_of(const Byte *p, uint32_t n) {
    uint64_t digits = 0;
    for (; n > 0 && (*p | 0x20) != 'e' && digits < 10000000000000000; p++, n--) {
        if (*p >= '0') digits = digits * 10 + (*p - '0');
    }
    while (digits && digits < 10000000000000000) digits *= 10;
    return digits;
}

static Value new_exact(Slice text, bool integer) {
    Value string = JS_NewStringLen(js, text.p, text.n), v = hook(EXACT, string, BOOL(integer), UNDEFINED);
    release(string);
    return v;
}

/* has_digits reports whether String(v) has exactly these significant digits, and frees v. */
static bool has_digits(Value v, uint64_t digits) {
    uint32_t n;
    const Byte *text = JS_ToCStringLen2(js, &n, v, false);
    bool same = text && digits_of(text, n) == digits;
    JS_FreeCString(js, text);
    release(v);
    return same;
}

/* is_printed reports whether programs print a double with these digits: with the fewest that identify it, or with 17. */
static bool is_printed(Value v, uint64_t digits) {
    return has_digits(v, digits) || has_digits(JS_Invoke(js, v, to_precision, 1, &(Value){INT(17)}), digits);
}

static bool same_number(const Spelling *s, Slice text) {
    uint64_t a = digits_of(s->text, s->n), b = digits_of(text.p, text.n);
    return a == b || (is_printed(s->value, a) && is_printed(s->value, b));
}

/* remember returns the value for a double that was read at a place. */
static Value remember(Value v, Slice text, const Place *at) {
    if (spelling_count >= 2 * bucket_count && !add_buckets()) return JS_ThrowOutOfMemory(js);
    Spelling *first = *find(v, 0, 0), *near = first ? find_near(first, at) : 0;
    if (near && near->n == text.n && memcmp(near->text, text.p, text.n) == 0) return v;
    if (first && !same_number(first, text)) return new_exact(text, false);
    Spelling *s = malloc(sizeof *s + text.n);
    if (!s) return JS_ThrowOutOfMemory(js);
    if (near && near->place.holder) { /* it is from a freed object with the same address */
        *find(v, at->holder, at->key) = near->next;
        free(near);
        spelling_count--;
    }
    s->place = near ? *at : (Place){0, first ? at->name : 0, at->name};
    s->value = v, s->n = text.n;
    __builtin_memcpy(s->text, text.p, text.n);
    link(s);
    spelling_count++;
    return v;
}

Value new_integer(int64_t n) {
    return n == (int32_t)n ? INT(n) : n >= -MAX_SAFE && n <= MAX_SAFE ? JS_NewNumber(js, n) : JS_NewBigInt64(js, n);
}

bool to_integer(Value v, int64_t *n) {
    /* The bits of a value that is not a number are those of a NaN. */
    double x = TAG(v) == TAG_INT ? (int32_t)v : __builtin_bit_cast(double, v + FLOAT_OFFSET);
    if (x != __builtin_trunc(x) || __builtin_fabs(x) > MAX_SAFE) return false;
    *n = x;
    return true;
}

/* The magnitude of a Number is digits * 10^exponent. count is the number of digits without leading zeros, and significant is
 * also without trailing zeros. digits is valid if count is at most 19. */
typedef struct { uint64_t digits; int32_t count, significant, exponent; bool negative, integer; } Number;

static bool is_digit(Byte c) { return c >= '0' && c <= '9'; }

static Byte *scan_digits(Byte *p, Number *n) {
    for (; is_digit(*p); p++) {
        n->digits = n->digits * 10 + (*p - '0');
        if (*p != '0') n->significant = ++n->count;
        else if (n->count) n->count++;
    }
    return p;
}

/* scan_number returns the end of the number at p, or 0 if there is none. */
static Byte *scan_number(Byte *p, Number *n) {
    p += n->negative = *p == '-';
    if (!is_digit(*p)) return 0;
    Byte *whole = p = *p == '0' ? p + 1 : scan_digits(p, n);
    if (*p == '.') {
        if (!is_digit(p[1])) return 0;
        p = scan_digits(p + 1, n);
        n->exponent = whole + 1 - p;
    }
    if ((*p | 0x20) == 'e') {
        int32_t sign = *++p == '-' ? -1 : 1, exponent = 0;
        p += *p == '-' || *p == '+';
        if (!is_digit(*p)) return 0;
        for (; is_digit(*p); p++) exponent = exponent < 100000000 ? exponent * 10 + (*p - '0') : exponent;
        n->exponent += sign * exponent;
    }
    n->integer = p == whole;
    return p;
}

static bool to_double(const Number *n, Slice text, double *x) {
    static const double powers[] = {1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16,
                                    1e17, 1e18, 1e19, 1e20, 1e21, 1e22};
    if (n->count <= 19 && n->digits <= MAX_SAFE && n->exponent >= -22 && n->exponent <= 22) {
        /* Both operands are exact, so the one operation rounds correctly. */
        *x = n->exponent < 0 ? n->digits / powers[-n->exponent] : n->digits * powers[n->exponent];
        if (n->negative) *x = -*x;
        return true;
    }
    Value string = JS_NewStringLen(js, text.p, text.n);
    bool ok = string != EXCEPTION && JS_ToFloat64(js, x, string) == 0;
    release(string);
    return ok;
}

/* read_number advances *at over a number. It returns UNDEFINED if there is none. */
Value read_number(Byte **at, const Place *place) {
    Number n = {0};
    Byte *end = scan_number(*at, &n);
    if (!end) return UNDEFINED;
    Slice text = {*at, end - *at};
    *at = end;
    if (n.integer && (n.count > 0 || !n.negative)) {
        if (n.count > 19 || n.digits > INT64_MAX) return new_exact(text, true);
        /* The integers between these bounds are tagged as floats, so they need a spelling too. */
        if (n.digits <= INT32_MAX || n.digits > MAX_SAFE) return new_integer(n.negative ? -n.digits : n.digits);
    }
    if (n.significant > 17) return new_exact(text, false);
    double x;
    if (!to_double(&n, text, &x)) return EXCEPTION;
    if (n.count > 0 && !__builtin_isnormal(x)) return new_exact(text, false);
    Value v = __builtin_bit_cast(Value, x) - FLOAT_OFFSET;
    if (keep_spellings) return remember(v, text, place);
    bool holds = n.integer || n.significant <= 15 || is_printed(v, digits_of(text.p, text.n)); /* every double holds 15 digits */
    return holds ? v : new_exact(text, false);
}

bool write_integer(Buffer *b, int64_t n) {
    Byte text[20], *end = text + sizeof text, *p = end;
    uint64_t rest = n < 0 ? -n : n;
    do *--p = '0' + rest % 10; while (rest /= 10);
    if (n < 0) *--p = '-';
    return append(b, p, end - p);
}

/* REQUIRES: v is finite. */
bool write_float(Buffer *b, Value v, const Place *at, Format format) {
    double x = __builtin_bit_cast(double, v + FLOAT_OFFSET), size = __builtin_fabs(x);
    bool whole = size <= MAX_SAFE && x == __builtin_trunc(x);
    Spelling *first = buckets ? *find(v, 0, 0) : 0, *s = first ? find_near(first, at) : 0;
    /* A computed 2 must not become the 2.0 of another field, because readers that expect an integer would refuse it. Above 10^15,
     * the spelling of a whole double can have a fraction. */
    if (!s && (!whole || size >= 1e15)) s = first;
    if (s) return append(b, s->text, s->n);
    if (whole) return write_integer(b, x);
    /* A large double would come back as a bigint if it had no fraction. */
    return append_string(b, v) && (size <= MAX_SAFE || size >= 1e21 || format == STANDARD || append(b, ".0", 2));
}
