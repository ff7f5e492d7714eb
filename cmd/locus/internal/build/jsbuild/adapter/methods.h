/* The native methods of tables, queues and counters, which spare the usual calls the interpreter.
 *
 * A native method has the SDK's own function in its property "general", and the two send the same operation. If the
 * native method cannot encode its arguments, or the transaction is a mock, it calls that function before it has sent
 * anything. So the SDK alone checks arguments and words the errors, and a getter of such an argument may run twice. */
#pragma once
#include "adapter.h"

/* This result stands for a call that is left to the general function. An exception may be pending. */
#define UNUSUAL TAGGED(TAG_UNINITIALIZED, 0)

/* These are the names of parameters, of options and of the properties that the methods read. A parameter or an option
 * becomes the member of the operation with the same name. Names that are used as a range must stay
 * consecutive: the methods of a transaction, the options of a selection, and the methods of a generator. */
#define NAMES(X)                                                                                                       \
    X(tx) X(options) X(run) X(keyspace) X(queue) X(table) X(key) X(keys) X(record) X(set) X(payload)                   \
    X(payload_base64) X(receipt) X(ttl) X(delay)                                                                       \
    X(index) X(equal) X(from) X(after) X(through) X(before) X(reverse) X(limit) X(offset) X(cursor)                    \
    X(name) X(list) X(id) X(records) X(next) X(return) X(throw)
#define AS_NAME(name) $##name,
typedef enum { NO_NAME, NAMES(AS_NAME) NAME_COUNT } Name;
extern Atom atoms[NAME_COUNT];

typedef enum {
    GET, GET_MANY, INSERT, PUT, REPLACE_FIELDS, UPDATE, DELETE, COUNT_ROWS, LIST, SCAN, ENQUEUE, ACK, ADD, TOTAL
} MethodID;

/* Paging has the members in which the operations of a scan differ. It owns cursor. */
typedef struct { int64_t left; Value cursor; } Paging;

/* methods.c. The functions that return false may or may not have thrown an exception. */
bool is_original(Value object, Name method);
Value call_general(MethodID, Value self, int count, Value *arguments);
bool write_member(Buffer *, Name, Value);
/* write_operation leaves the object open. With paging, it stores the options limit and cursor there instead. */
bool write_operation(Buffer *, MethodID, Value self, const Value *arguments, Paging *);
/* perform closes an operation, runs it, and returns what its method does. */
Value perform(Buffer *, MethodID);

/* scan.c */
Value define_scans(int slot);
Value new_scan(Value table, const Value *arguments);

/* counter.c */
Value run_counter(MethodID, int count, const Value *arguments);
