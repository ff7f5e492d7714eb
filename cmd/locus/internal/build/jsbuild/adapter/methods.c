/* Turns the arguments of a method into an operation of tx_do, and the operation's result into that of the method. */
#include "methods.h"

#define AS_TEXT(name) TEXT_OF(",\"" #name "\":"),
/* Each of these begins a member of an operation. */
static const Slice labels[] = {{0}, NAMES(AS_TEXT)};
Atom atoms[NAME_COUNT];

typedef struct {
    const char *name; /* in $host.methods */
    Slice start;      /* of the operation */
    Name via;         /* the method of the transaction that the general function calls */
    Name parameters[6];
    Name first_option, last_option;
} Method;

#define OP(name) TEXT_OF("{\"op\":\"" name "\"")

/* The methods of a table take its name from `this`. The parameters before tx are bound by the SDK. */
static const Method methods[] = {
    [GET] = {"get", OP("table.get"), $run, {$tx, $key, $options}, $index, $index},
    {"getMany", OP("table.get_many"), $run, {$tx, $keys, $options}, $index, $index},
    {"insert", OP("table.insert"), $run, {$tx, $record, $options}, $ttl, $ttl},
    {"put", OP("table.put"), $run, {$tx, $record, $options}, $ttl, $ttl},
    {"replaceFields", OP("table.replace_fields"), $run, {$tx, $key, $set, $options}, $ttl, $ttl},
    {"update", OP("table.update"), $run, {$tx, $key, $set, $options}, $ttl, $ttl},
    {"delete", OP("table.delete"), $run, {$tx, $key}, NO_NAME, NO_NAME},
    {"count", OP("table.count"), $run, {$tx, $options}, $index, $cursor},
    {"list", OP("table.list"), $run, {$tx, $options}, $index, $cursor},
    {"scan", OP("table.list"), $run, {$tx, $options}, $index, $cursor},
    [ENQUEUE] = {"enqueue", OP("queue.enqueue"), $run, {$keyspace, $queue, $tx, $payload, $options}, $delay, $delay},
    {"ack", OP("queue.ack"), $queue, {$keyspace, $queue, $tx, $receipt}, NO_NAME, NO_NAME},
    /* A counter uses other imports than tx_do, so counter.c reads these arguments, which are only counted here. */
    [ADD] = {"add", .parameters = {$key, $tx, $set}},
    {"total", .parameters = {$key, $tx}},
};

/* These are set during the build, so their values are in the saved heap, and are never freed. */
static Value functions[COUNT(methods)], originals[NAME_COUNT];

void define_methods(Value host, int slot) {
    for (Name name = $tx; name < NAME_COUNT; name++) {
        atoms[name] = JS_NewAtomLen(js, labels[name].p + 2, labels[name].n - 4);
    }

    Value all = JS_NewObject(js);
    for (MethodID id = 0; id < COUNT(methods); id++) {
        /* The engine passes undefined for the missing arguments, up to this number. */
        int count = 0;
        while (methods[id].parameters[count]) count++;
        functions[id] = JS_NewCFunction2(js, slot + SLOT_METHOD, methods[id].name, count, WITH_MAGIC, id);
        JS_SetPropertyStr(js, all, methods[id].name, JS_DupValue(js, functions[id]));
    }
    JS_SetPropertyStr(js, host, "methods", all);
    JS_SetPropertyStr(js, host, "scanPrototype", define_scans(slot));
}

void remember_originals(Value tx) {
    for (Name name = $run; name <= $queue; name++) originals[name] = JS_GetProperty(js, tx, atoms[name]);
    originals[$list] = functions[LIST];
}

/* is_original reports whether a transaction or a table has the SDK's own method, and not that of a mock or subclass. */
bool is_original(Value object, Name method) {
    Value v = JS_GetProperty(js, object, atoms[method]);
    release(v);
    return v == originals[method];
}

/* write_list writes an array of fields, or with levels 2, an array of such arrays. A single field needs no array. */
static bool write_list(Buffer *b, Name name, Value list, int levels) {
    if (levels == 0) return write_named(b, list, atoms[name]);
    if (!append_byte(b, '[')) return false;

    if (JS_GetClassID(list) != CLASS_ARRAY) {
        /* A proxy may stand for an array. */
        return levels == 1 && !JS_IsProxy(list) && write_list(b, name, list, 0) && append_byte(b, ']');
    }

    int64_t count;
    bool ok = JS_GetLength(js, list, &count) == 0;
    for (uint32_t i = 0; ok && i < count; i++) {
        Value element = JS_GetPropertyUint32(js, list, i);
        ok = (i == 0 || append_byte(b, ',')) && write_list(b, name, element, levels - 1);
        release(element);
    }
    return ok && append_byte(b, ']');
}

/* write_duration has the bounds of the SDK's function duration. */
static bool write_duration(Buffer *b, Value v) {
    int64_t n;
    bool valid = to_integer(v, &n) && n > 0 && n < 1ll << 43;
    return valid && append_byte(b, '"') && write_integer(b, n) && append(b, "ms\"", 3);
}

/* write_member writes a value in the shape that its name calls for. */
bool write_member(Buffer *b, Name name, Value v) {
    if (name == $payload && JS_GetTypedArrayType(v) == TYPED_UINT8) name = $payload_base64;
    if (!append(b, labels[name].p, labels[name].n)) return false;

    switch (name) {
    case $key: case $equal: return write_list(b, name, v, 1);
    case $keys: return write_list(b, name, v, 2);
    case $ttl: case $delay: return write_duration(b, v);
    default: return write_named(b, v, atoms[name]); /* the records of all tables are encoded here */
    }
}

static bool write_option(Buffer *b, Name name, Value v, Paging *paging) {
    if (v == UNDEFINED) return true;
    if (v == NULL_VALUE || v == EXCEPTION) return false;

    if (name == $limit) {
        int64_t limit;
        if (!to_integer(v, &limit) || limit <= 0) return false;
        if (paging) paging->left = limit;
    }
    if (paging && name == $cursor) {
        if (TAG(v) != TAG_STRING) return false;
        paging->cursor = JS_DupValue(js, v);
    }

    bool differs_by_page = paging && (name == $limit || name == $cursor);
    return differs_by_page || write_member(b, name, v);
}

/* find_option returns NO_NAME unless the method has an option with that name. */
static Name find_option(const Method *m, Atom atom) {
    for (Name name = m->first_option; name <= m->last_option; name++) {
        if (atoms[name] == atom) return name;
    }
    return NO_NAME;
}

static bool write_options(Buffer *b, const Method *m, Value options, Paging *paging) {
    if (options == UNDEFINED) return true;
    bool ok = is_plain(options);
    Atom atom;
    for (uint32_t i = 0; ok && (atom = field_name(options, i)); i++) {
        Name name = find_option(m, atom);
        if (!name) return false;
        Value v = JS_GetProperty(js, options, atom);
        ok = write_option(b, name, v, paging);
        release(v);
    }
    return ok;
}

static bool write_table(Buffer *b, Value table) {
    Value name = JS_GetProperty(js, table, atoms[$name]);
    bool ok = write_member(b, $table, name);
    release(name);
    return ok;
}

bool write_operation(Buffer *b, MethodID id, Value self, const Value *arguments, Paging *paging) {
    const Method *m = &methods[id];
    bool ok = append(b, m->start.p, m->start.n);
    if (ok && id < ENQUEUE) ok = write_table(b, self);

    for (int i = 0; ok && m->parameters[i]; i++) {
        switch (m->parameters[i]) {
        case $tx: ok = is_original(arguments[i], m->via); break;
        case $options: ok = write_options(b, m, arguments[i], paging); break;
        default: ok = write_member(b, m->parameters[i], arguments[i]);
        }
    }
    return ok;
}

/* blank_nulls replaces the nulls in an array with undefined. */
static void blank_nulls(Value array) {
    Value v;
    for (uint32_t i = 0; (v = JS_GetProperty(js, array, ELEMENT(i))) != UNDEFINED; i++) {
        if (v == NULL_VALUE) JS_DefinePropertyValue(js, array, ELEMENT(i), UNDEFINED, PLAIN_PROPERTY);
        release(v);
    }
}

Value perform(Buffer *b, MethodID id) {
    /* The records of all tables are decoded here, also those of scans. */
    Value result = append_byte(b, '}') ? operate((Slice){b->p, b->n}, id == SCAN) : EXCEPTION;
    if (TAG(result) != TAG_OBJECT) return result == NULL_VALUE ? UNDEFINED : result;

    if (id == GET_MANY) blank_nulls(result);
    if (id != ENQUEUE) return result;

    Value job = JS_GetProperty(js, result, atoms[$id]);
    release(result);
    return job;
}

static Value run_operation(MethodID id, Value self, const Value *arguments) {
    /* The general function refuses a field that is undefined. A row has none. */
    if (id == REPLACE_FIELDS && !is_row(arguments[2])) return UNUSUAL;

    Buffer b = STACK_BUFFER;
    Value result = write_operation(&b, id, self, arguments, 0) ? perform(&b, id) : UNUSUAL;
    free_buffer(&b);
    return result;
}

Value call_general(MethodID id, Value self, int count, Value *arguments) {
    release(JS_GetException(js)); /* the general function finds the fault again */
    Value general = JS_GetPropertyStr(js, functions[id], "general");
    Value result = JS_Call(js, general, self, count, arguments);
    release(general);
    return result;
}

Value EXPORT(slot_method)(Context *context, Value self, int count, Value *arguments, MethodID id) {
    if (id == SCAN) return new_scan(self, arguments);
    Value result = id >= ADD ? run_counter(id, count, arguments) : run_operation(id, self, arguments);
    return result == UNUSUAL ? call_general(id, self, count, arguments) : result;
}
