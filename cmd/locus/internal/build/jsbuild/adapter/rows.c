/* Reads and writes rows, which are plain objects without nested ones, in the engine's own representation. Through the
 * engine's API, each field would cost several hash lookups.
 *
 * Only this file knows that representation, which holds for the build that ../engine.go pins. TestRowLayout compares
 * the results with those of the engine's own functions. */
#include "adapter.h"

typedef struct { uint32_t next : 26, flags : 6; Atom name; } Field;
/* A Shape lists the fields of objects. Only a hashed one can be shared, and the engine copies it before a change. */
typedef struct {
    uint32_t list[2];
    bool hashed;
    uint32_t hash, mask, size, count, unused[2], prototype, buckets[];
} Shape;
/* The last three members belong to arrays, which also have their length in the first slot. */
typedef struct {
    uint32_t list[2];
    uint16_t flags, class;
    Shape *shape;
    Value *slots;
    uint32_t weak, capacity;
    Value *elements;
    uint32_t count;
} Object;
/* text has Latin-1, unless the string is wide or of another kind, such as a slice. */
typedef struct { uint32_t length : 31, wide : 1, hash : 28, kind : 2, atom_type : 2, unused[4]; Byte text[]; } String;

#define OBJECT(v) ((Object *)(uint32_t)(v))
#define FIELDS(shape) ((Field *)(shape->buckets + shape->mask + 1))
#define REFERENCES(shape) ((int *)shape)[-1]
/* The context points to the runtime, which has the table of all atoms. */
#define NAME_OF(atom) ((String ****)js)[2][142][atom]
enum { STRING_ATOM = 1, ENUMERABLE = 4 };

/* This is JS_NewObjectFromShape, which the engine does not export, so the linker finds it by its position. It takes
 * over a reference to the shape. Without values, it leaves the slots uninitialized. */
__attribute__((import_module("engine"), import_name("94")))
Value new_from_shape(Context *, Shape *, int class, const Value *values);

bool is_plain(Value v) {
    return TAG(v) == TAG_OBJECT && OBJECT(v)->class == CLASS_OBJECT && OBJECT(v)->shape->prototype == object_prototype;
}

Atom field_name(Value object, uint32_t i) {
    const Shape *shape = OBJECT(object)->shape;
    if (i >= shape->count) return 0;
    return FIELDS(shape)[i].flags & ENUMERABLE ? FIELDS(shape)[i].name : HIDDEN_FIELD;
}

bool is_row(Value v) {
    if (!is_plain(v)) return false;
    const Shape *shape = OBJECT(v)->shape;
    for (uint32_t i = 0; i < shape->count; i++) {
        /* This excludes getters, deleted fields, and the atoms of small indexes. */
        Field f = FIELDS(shape)[i];
        if (f.flags != PLAIN_PROPERTY || (int32_t)f.name <= 0) return false;

        int tag = TAG(OBJECT(v)->slots[i]);
        if (tag == TAG_OBJECT || tag == TAG_SYMBOL || tag == TAG_UNDEFINED) return false;

        /* A name that begins with a digit may be an index, which JSON has before the other fields. */
        const String *name = NAME_OF(f.name);
        if (name->atom_type != STRING_ATOM || name->wide || name->kind || name->text[0] <= '9') return false;
    }
    return shape->count > 0;
}

bool write_verbatim(Buffer *b, Value string) {
    const String *s = (String *)(uint32_t)string;
    if (TAG(string) != TAG_STRING || s->wide || s->kind) return false;

    /* The loop takes 8 bytes at a time, and so copies up to 7 that follow the text. */
    uint32_t n = s->length;
    if (n + 9 > b->capacity - b->n) return false;
    Byte *to = b->p + b->n;
    for (uint32_t i = 0; i < n; i += 8) {
        /* The first byte that is a control character, a quote, a backslash or not ASCII gets its highest bit set. */
        const uint64_t each = 0x0101010101010101;
        uint64_t x = *(uint64_t *)(s->text + i);
        uint64_t marks = x | (x - each * ' ') | ((x ^ each * '"') - each) | ((x ^ each * '\\') - each);
        marks &= each * 0x80;
        if (marks && i + __builtin_ctzll(marks) / 8 < n) return false;
        *(uint64_t *)(to + 1 + i) = x;
    }

    to[0] = '"';
    to[n + 1] = '"';
    b->n += n + 2;
    return true;
}

bool write_row(Writer *w, Value row) {
    /* A NaN is written by a script, which could change the row, so the loop keeps no pointer into it. */
    for (uint32_t i = 0; i < OBJECT(row)->shape->count; i++) {
        Atom name = FIELDS(OBJECT(row)->shape)[i].name;
        if (!append_byte(w->b, i ? ',' : '{') || !write_string(w->b, TAGGED(TAG_STRING, NAME_OF(name)))) return false;
        if (!append_byte(w->b, ':') || !write_value(w, OBJECT(row)->slots[i], &(Place){row, name, name})) return false;
    }
    return append_byte(w->b, '}');
}

/* accept_name advances over a separator and a name, if they are compact and no object or array follows. */
static bool accept_name(Reader *r, Byte separator, const String *name) {
    Byte *p = r->p;
    if (*p++ != separator || *p++ != '"') return false;
    for (uint32_t i = 0; i < name->length; i++) {
        if (*p != name->text[i] || !is_verbatim(*p)) return false;
        p++;
    }
    r->p = p + 2;
    return p[0] == '"' && p[1] == ':' && p[2] > ' ' && p[2] != '{' && p[2] != '[';
}

Value read_row(Reader *r, Value previous) {
    if (!is_row(previous) || !OBJECT(previous)->shape->hashed) return UNDEFINED;
    Shape *shape = OBJECT(previous)->shape;
    REFERENCES(shape)++;
    Value row = new_from_shape(js, shape, CLASS_OBJECT, 0);
    if (row == EXCEPTION) return row;
    for (uint32_t i = 0; i < shape->count; i++) OBJECT(row)->slots[i] = UNDEFINED;

    /* If the names differ, the caller reads the row again. It has no nested values, so no text is read three times. */
    Byte *start = r->p;
    uint32_t i = 0;
    for (; i < shape->count; i++) {
        Atom name = FIELDS(shape)[i].name;
        if (!accept_name(r, i ? ',' : '{', NAME_OF(name))) break;
        Value v = read_value(r, &(Place){row, name, name});
        if (v == EXCEPTION) {
            release(row);
            return v;
        }
        OBJECT(row)->slots[i] = v;
    }
    if (i == shape->count && *r->p++ == '}') return row;

    release(row);
    r->p = start;
    return UNDEFINED;
}

bool add_element(Value array, Value v) {
    Object *a = OBJECT(array);
    if (a->count == a->capacity) {
        /* Most arrays of rows are short pages. Other arrays can be so many that they must not have room to spare. */
        uint32_t capacity = a->count + a->count / 2 + (is_plain(v) ? 4 : 1);
        Value *elements = js_realloc(js, a->elements, capacity * sizeof v);
        if (!elements) {
            release(v);
            return false;
        }
        a->elements = elements;
        a->capacity = capacity;
    }
    a->elements[a->count++] = v;
    a->slots[0] = INT(a->count);
    return true;
}
