// Package conformance tests the TypeScript and Python clients with one suite, whose cases are the JSON files in testdata.
//
//	runner (a Go test) --JSON lines--> driver --> client --HTTP--> three proxies --> three node processes
//
// The runner has all expectations, injects faults in the proxies, and kills nodes. A driver only translates each request
// into a call of its client's public API, so it never retries, waits or compares. The type step describes the format of
// the cases. .ci/clients installs the packages and runs the suite. To run one case with any driver, and optionally with
// a binary that is already built:
//
//	export LOCUS_DRIVER="node /path/to/driver.js" LOCUS_BINARY=/path/to/locus
//	go test -tags integration ./client/internal/conformance -run TestConformance/custom/transfers
//
// # Transports
//
// The TypeScript client runs twice. First the proxies refuse its WebSockets, so that it falls back to HTTP. Then they pass
// them on, and apply the faults to the requests in the frames. In that run, which LOCUS_SOCKETS=1 selects for LOCUS_DRIVER,
// the runner waits for a socket after each connect and before each fault, and fails a case in which a request uses HTTP
// without a reason. TestThroughNginx repeats the runs with deploy/nginx/locus.conf between the clients and the proxies.
//
// # Driver protocol
//
// A driver reads one request from each line of its standard input, and exits at once when the input ends. It runs each
// request in a thread or task of its own, and writes one of these lines when the call has ended:
//
//	{"id":7, "op":"get", "on":"db1", "keyspace":"k", "key":"a"}     (the request)
//	{"id":7, "result":...}
//	{"id":7, "error":{"code":..., "outcome":..., "message":..., "idempotency_key":..., "function_code":..., "data":...}}
//
// An exception that is not an error of the client has the code "thrown". A missing field is the same as null, and the
// runner ignores additional fields. Anywhere in a line, {"$hex":"00ff"} stands for bytes, and {"$int":"9007199254740993"}
// for an integer beyond 2^53, which a driver may also write as a number. A key, prefix or bound is a string, bytes, or an
// array for a tuple. A RECORD is {key, value, timestamp}, with strings or bytes. Durations are in milliseconds.
//
// The field "on" names the object of a call. If a request has "as", the driver stores the call's result under that name
// and answers null. Arguments in brackets are optional.
//
//	on      op             arguments                                                      result
//	        connect        urls, timeout, attempt_timeout, [watch_idle_timeout, token,    as a client
//	                       ca, cert, key (paths of PEM files)]
//	client  get            keyspace, key                                                  RECORD or null
//	or      get_json       keyspace, key                                                  the decoded value or null
//	tx      put            keyspace, key, value, [ttl]; on a client also
//	                       [if_absent, if_timestamp, idempotency_key]
//	        put_json       keyspace, key, value
//	        delete         keyspace, key
//	        scan           keyspace, [prefix, start, end, limit, reverse]                 [RECORD], read to the end
//	        table.insert   table, record (table.put has the same)
//	        table.get      table, key (an array), [index]                                 the record or null
//	        table.get_many table, keys, [index]                                           [the record or null]
//	        table.update   table, key, set (table.replace_fields has the same)            the new record
//	        table.delete   table, key
//	        table.list     table, [index, equal, from, after, through, before, reverse,   the records of all pages
//	                       limit, offset]; table.count counts them
//	        table.scan     those of table.list, without limit                             as a scan
//	        enqueue        keyspace, queue, payload, [delay]
//	tx      add            keyspace, key, by
//	        ack            job (the name of a handler's callback)
//	        require        lock (the name of a lock)
//	client  get_many       keyspace, keys                                                 [RECORD or null]
//	        call           function, [argument, keyspace, key, home, idempotency_key]     its result
//	        run            function, keyspace, [argument, prefix]                         the range function's result
//	        map            function, keyspace, [argument, prefix]                         all outputs
//	        query          keyspace, [prefix, where, select, group_by, aggregates, by]    {columns (names), rows (arrays)}
//	        transact, view                                                                what the callback has returned
//	        watch          keyspace, [prefix, existing, from, position]                   as a watch
//	        claim          keyspace, queue, [wait]                                        the decoded payload or null
//	        work           keyspace, queue, concurrency, visibility_timeout,              as a running worker
//	                       [max_deliveries]
//	        lock           keyspace, lock, ttl, wait (0 tries once)                       as a lock, once it is held
//	scan    row                                                                           the next record or null
//	watch   next           count                                                          the next puts and deletes,
//	                                                                                      as [{kind, key, value}]
//	        position                                                                      a string
//	lock    token                                                                         a decimal string
//	        lost                                                                          null, once the lock is lost
//	any     close          closes a client or watch, releases a lock, or stops a worker and waits for its handlers
//
// A query or a watch also takes "table", which replaces its keyspace, "partition" and "params". The
// operation subscribe takes function and argument, and result returns its next result. Drivers read and write their lines
// with the JSON functions of their clients, so a number keeps its value, though not always its spelling. With "app", call
// and subscribe go through the client's handle of that app.
//
// # Callbacks
//
// The runner also controls the callback of a transaction and the handler of a worker. Whenever the client calls one, the
// driver stores its argument (the tx or the job) under a new name, announces that with the id of the request transact or
// work, and waits:
//
//	{"id":8, "callback":"c1"}
//	{"id":9, "callback":"c2", "job":{"payload":..., "deliveries":1}}
//
// The runner then sends other requests, such as a get on c1, and ends the callback with one of these, which answer null:
//
//	{"id":10, "op":"return", "on":"c1", "value":...}
//	{"id":10, "op":"throw", "on":"c1", "message":"sold out"}     throws an ordinary exception
//	{"id":10, "op":"rethrow", "on":"c1"}                         throws what the last failed request on c1 has thrown
package conformance
