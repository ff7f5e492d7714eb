/* Decodes the ABI's packed batches, column batches and packed values. */
#include "adapter.h"

/* read_record returns [key, value, the offset of the next record]. */
Value read_record(Slice batch, uint32_t offset, Format format) {
    Byte *p = batch.p + offset;
    Slice key = {p + (p[2] & 1 ? 24 : 16), U32(p) & 0xffff}, value = {key.p + key.n, U32(p + 4)};
    Value parts[] = {decode(key, TEXT), decode(value, format), INT(value.p + value.n - batch.p)};
    if (parts[0] != EXCEPTION && parts[1] != EXCEPTION) return JS_NewArrayFrom(js, COUNT(parts), parts);
    release(parts[0]);
    release(parts[1]);
    return EXCEPTION;
}

/* define passes the ownership of a value to its holder. */
static bool define(Value holder, Atom key, Value v) {
    return v != EXCEPTION && JS_DefinePropertyValue(js, holder, key, v, PLAIN_PROPERTY) >= 0;
}

/* read_values returns an array, with undefined for a missing value. */
Value read_values(Slice packed, Format format) {
    Value array = JS_NewArray(js);
    for (uint32_t i = 0, at = 0; array != EXCEPTION && at < packed.n; i++) {
        Slice value = {packed.p + at + 4, U32(packed.p + at)};
        bool missing = value.n == UINT32_MAX;
        at += 4 + (missing ? 0 : value.n);
        if (!define(array, ELEMENT(i), missing ? UNDEFINED : decode(value, format))) release(array), array = EXCEPTION;
    }
    return array;
}

typedef struct { uint32_t states, values, dictionary, entries; } Column;

/* read_cell gets the first letter of the column's type in the manifest. words has the strings that are already decoded. */
static Value read_cell(Byte *batch, const Column *c, Byte type, uint32_t row, Value *words) {
    Byte *values = batch + c->values;
    if (batch[c->states + row] != 1) return UNDEFINED;
    switch (type) {
    case 'i': return new_integer(((int64_t *)values)[row]);
    case 'f': return JS_NewNumber(js, ((double *)values)[row]);
    case 'b': return BOOL(values[8 * row]);
    }
    uint32_t code = U32(values + 4 * row), *bounds = (uint32_t *)(batch + c->dictionary) + code;
    Slice text = {batch + bounds[0], bounds[1] - bounds[0]};
    if (type == 'j') return decode(text, JSON);
    if (!words[code]) words[code] = decode(text, TEXT);
    return JS_DupValue(js, words[code]);
}

static bool read_column(Byte *batch, const Column *c, Byte type, Value name, const Value *rows) {
    Atom atom = JS_ValueToAtom(js, name);
    Value *words = calloc(c->entries + 1, sizeof *words);
    if (!words) return JS_ThrowOutOfMemory(js), false;
    bool ok = atom;
    for (uint32_t row = 0; ok && row < U32(batch); row++) ok = define(rows[row], atom, read_cell(batch, c, type, row, words));
    for (uint32_t code = 0; code < c->entries; code++) release(words[code]);
    free(words);
    JS_FreeAtom(js, atom);
    release(name);
    return ok;
}

/* read_rows returns an array of objects. An exception ends the run, and with it the heap, so nothing is freed then. */
Value read_rows(Slice batch, Value names, const Byte *types) {
    uint32_t count = U32(batch.p);
    Value *rows = calloc(count + 1, sizeof *rows);
    if (!rows) return JS_ThrowOutOfMemory(js);
    for (uint32_t row = 0; row < count; row++) {
        if ((rows[row] = JS_NewObject(js)) == EXCEPTION) return EXCEPTION;
    }
    const Column *columns = (Column *)(batch.p + 8);
    for (uint32_t i = 0; i < U32(batch.p + 4); i++) {
        if (!read_column(batch.p, &columns[i], types[i], JS_GetPropertyUint32(js, names, i), rows)) return EXCEPTION;
    }
    Value array = JS_NewArrayFrom(js, count, rows);
    free(rows);
    return array;
}
