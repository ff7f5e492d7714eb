/* The iterator that a table's method scan returns. It behaves like the generator of the general function, to which it
 * passes all calls if the arguments are unusual. Like a generator, it looks at them only on the first call of next. */
#include "methods.h"

/* This is the most records that a scan asks for at a time. It must equal the number in the SDK's table.ts. */
enum { PAGE_RECORDS = 100 };

typedef enum { FRESH, PAGING, RUNNING, DELEGATED, ENDED } State;

/* The collector does not see the values of a Scan, so a cycle through one of them stays until the call ends. */
typedef struct {
    State state;
    Value table, arguments[2];
    Value source; /* the records of the current page, or the generator of a scan that is DELEGATED */
    uint32_t at;
    Paging paging;
    Buffer operation; /* what all pages have in common */
    Byte room[192];   /* for a short operation */
} Scan;

static uint32_t scan_class;

/* define_scans returns the prototype of scans. */
Value define_scans(int slot) {
    Runtime *runtime = JS_GetRuntime(js);
    JS_NewClass(runtime, JS_NewClassID(runtime, &scan_class), &(Class){"Generator", slot + SLOT_FREE_SCAN, {0}});

    Value prototype = JS_NewObject(js);
    for (Name name = $next; name <= $throw; name++) {
        Value method = JS_NewCFunction2(js, slot + SLOT_RESUME_SCAN, "scan", 1, ITERATOR_STEP, name);
        JS_DefinePropertyValue(js, prototype, atoms[name], method, HIDDEN_PROPERTY);
    }
    JS_SetClassProto(js, scan_class, JS_DupValue(js, prototype));
    JS_NewObjectClass(js, scan_class); /* it is never freed, so that no call has to create the shape of scans */
    return prototype;
}

Value new_scan(Value table, const Value *arguments) {
    Scan *s = js_malloc(js, sizeof *s);
    Value object = s ? JS_NewObjectClass(js, scan_class) : EXCEPTION;
    if (object == EXCEPTION) {
        js_free(js, s);
        return EXCEPTION;
    }

    *s = (Scan){
        .table = JS_DupValue(js, table),
        .arguments = {JS_DupValue(js, arguments[0]), JS_DupValue(js, arguments[1])},
        .paging = {INT64_MAX, UNDEFINED},
        .operation = {s->room, 0, sizeof s->room, true},
    };
    JS_SetOpaque(object, s);
    return object;
}

void EXPORT(slot_free_scan)(Runtime *runtime, Value object) {
    Scan *s = JS_GetOpaque(object, scan_class);
    release(s->table);
    release(s->arguments[0]);
    release(s->arguments[1]);
    release(s->source);
    release(s->paging.cursor);
    free_buffer(&s->operation);
    js_free(js, s);
}

/* turn_page replaces the current page with the next one. */
static bool turn_page(Scan *s) {
    Buffer *b = &s->operation;
    Paging *p = &s->paging;
    release(s->source); /* first, because two large pages may not fit into the memory */

    uint32_t common = b->n;
    bool ok = write_member(b, $limit, INT(p->left < PAGE_RECORDS ? p->left : PAGE_RECORDS));
    if (ok && p->cursor != UNDEFINED) ok = write_member(b, $cursor, p->cursor);
    Value page = ok ? perform(b, SCAN) : EXCEPTION;
    b->n = common;

    release(p->cursor);
    s->at = 0;
    s->source = page;
    p->cursor = UNDEFINED;
    if (JS_GetClassID(page) == CLASS_OBJECT) {
        s->source = JS_GetProperty(js, page, atoms[$records]);
        p->cursor = JS_GetProperty(js, page, atoms[$next]);
        release(page);
    }
    return page != EXCEPTION;
}

/* begin returns the state after the first call of next. That is ENDED after an exception. */
static State begin(Scan *s) {
    if (is_original(s->table, $list) && write_operation(&s->operation, SCAN, s->table, s->arguments, &s->paging)) {
        return turn_page(s) ? PAGING : ENDED;
    }
    s->source = call_general(SCAN, s->table, COUNT(s->arguments), s->arguments);
    return s->source == EXCEPTION ? ENDED : DELEGATED;
}

/* next_record returns EXCEPTION, a record, or UNDEFINED after the last one. */
static Value next_record(Scan *s) {
    s->state = RUNNING;
    while (s->paging.left > 0) {
        Value record = JS_GetPropertyUint32(js, s->source, s->at++);
        if (record != UNDEFINED) s->paging.left--;
        if (record != UNDEFINED || s->paging.cursor == UNDEFINED) return record;
        if (!turn_page(s)) return EXCEPTION;
    }
    return UNDEFINED;
}

/* slot_resume_scan is the methods next, return and throw. The engine's loops need no object for their results. */
Value EXPORT(slot_resume_scan)(Context *context, Value self, int count, Value *arguments, Step *step, Name method) {
    *step = YIELDED;
    Scan *s = JS_GetOpaque(self, scan_class);
    if (!s) return JS_ThrowTypeError(js, "not a generator");
    /* A getter or a toJSON method of an argument can reach the scan. */
    if (s->state == RUNNING) return JS_ThrowTypeError(js, "cannot invoke a running generator");

    if (s->state == FRESH && method == $next) {
        s->state = RUNNING;
        s->state = begin(s);
        if (s->state == ENDED) return EXCEPTION;
    }
    if (s->state == DELEGATED) {
        *step = WRAPPED;
        return JS_Invoke(js, s->source, atoms[method], 1, arguments);
    }

    Value v = UNDEFINED;
    if (method != $next) v = JS_DupValue(js, arguments[0]);
    else if (s->state == PAGING) v = next_record(s);

    bool yields = method == $next && v != UNDEFINED && v != EXCEPTION;
    s->state = yields ? PAGING : ENDED;
    *step = yields ? YIELDED : RETURNED;
    return method == $throw ? JS_Throw(js, v) : v;
}
