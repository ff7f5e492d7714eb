"""The driver for the conformance suite, whose protocol client/internal/conformance/doc.go describes.

Usage: driver.py sync|async. An event loop serves the protocol in both modes, and calls the sync client in threads.
"""

import asyncio
import inspect
import itertools
import os
import sys
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

import locuskv

SYNC = sys.argv[1] == "sync"
DURATIONS = {"timeout", "attempt_timeout", "watch_idle_timeout", "ttl", "delay", "wait", "visibility_timeout"}
KEYS = {"key", "prefix", "start", "end", "home"}

objects: dict[str, Any] = {}
endings: dict[str, asyncio.Future[Any]] = {}  # of the callbacks that are running
last_errors: dict[str, Exception] = {}
numbers = itertools.count(1)
handles = locuskv.Locus("http://127.0.0.1")  # It only names the queues of transactions, and never connects.


@dataclass
class Worker:
    stop: threading.Event | asyncio.Event
    task: asyncio.Task[Any]


async def call(function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    if SYNC:
        return await asyncio.to_thread(function, *args, **kwargs)
    result = function(*args, **kwargs)
    return await result if inspect.isawaitable(result) else result


async def collect(items: Any) -> Any:
    if isinstance(items, AsyncIterator):
        return [item async for item in items]
    return await call(list, items) if isinstance(items, Iterator) else items


def callback(request_id: int) -> Callable[[Any], Any]:
    loop = asyncio.get_running_loop()

    async def announce(argument: Any) -> Any:
        name = f"c{next(numbers)}"
        objects[name], endings[name] = argument, loop.create_future()
        is_job = isinstance(argument, locuskv.Job | locuskv.AsyncJob)
        job = {"payload": argument.payload, "deliveries": argument.deliveries} if is_job else None
        emit(id=request_id, callback=name, job=job)
        return await endings[name]

    return (lambda argument: asyncio.run_coroutine_threadsafe(announce(argument), loop).result()) if SYNC else announce


async def perform(request_id: int, op: str, name: str, args: dict[str, Any]) -> Any:
    on: Any = objects.get(name)
    match op:
        case "connect":
            return (locuskv.Locus if SYNC else locuskv.AsyncLocus)(**args)
        case "get" | "get_json" | "get_many" | "put" | "delete" | "add" | "scan":
            method = getattr(on.keyspace(args.pop("keyspace")), "get_entry" if op == "get" else op)
            return await collect(await call(method, **args))
        case "put_json":
            return await call(on.keyspace(args["keyspace"]).put_json, args["key"], args.get("value"))
        case "query":
            return vars(await call(source_of(on, args).query, **args))
        case _ if op.startswith("table.") and op not in ("table.list", "table.scan"):
            method = getattr(on.table(args.pop("table")), op.removeprefix("table."))
            args.pop("keyspace", None)
            positional = [args.pop(field) for field in ("record", "key", "set") if field in args]
            return await call(method, *positional, **args)
        case "table.list" | "table.scan":
            limit = args.pop("limit", None)
            if "from" in args:
                args["start"] = args.pop("from")
            scan = on.table(args.pop("table")).scan(**args)
            return scan if op == "table.scan" else (await collect(scan))[:limit]
        case "call" | "subscribe" if "app" in args:
            function = getattr(on.app(args.pop("app")), args.pop("function"))
            args.pop("keyspace", None)
            if op == "call":
                return await call(function, **args)
            return (iter if SYNC else aiter)(function.subscribe(**args))
        case "subscribe":
            subscription = on.subscribe(args.pop("function"), **args)
            return iter(subscription) if SYNC else aiter(subscription)
        case "row" | "result":
            return await call(next if SYNC else anext, on, None)
        case "claim":
            job = await call(on.queue(args.pop("queue"), keyspace=args.pop("keyspace")).claim, **args)
            return job and job.json()
        case "call" | "run" | "map":
            return await collect(await call(getattr(on, op), **args))
        case "enqueue" if name in endings:
            return on.enqueue(handles.queue(args.pop("queue"), keyspace=args.pop("keyspace")), **args)
        case "enqueue":
            return await call(on.queue(args.pop("queue"), keyspace=args.pop("keyspace")).enqueue, **args)
        case "ack":
            return await call(on.ack, objects[args["job"]])
        case "require":
            return await call(on.require, objects[args["lock"]])
        case "transact" | "view":
            return await call(getattr(on, op), callback(request_id))
        case "watch":
            watch = source_of(on, args).watch(since=args.pop("from", None), **args)
            return await call(watch.__enter__ if SYNC else watch.__aenter__)
        case "next":
            return [await call(next if SYNC else anext, on, None) for _ in range(args["count"])]
        case "position" | "token":
            return str(getattr(on, op))
        case "work":
            queue = on.queue(args.pop("queue"), keyspace=args.pop("keyspace"))
            stop = threading.Event() if SYNC else asyncio.Event()
            return Worker(stop, asyncio.create_task(call(queue.work, callback(request_id), stop=stop, **args)))
        case "lock":
            return await call(on.lock(args.pop("lock"), **args).acquire)
        case "lost":
            await call(on.lost.wait)
        case "close" if isinstance(on, Worker):
            on.stop.set()
            await on.task
        case "close" if isinstance(on, locuskv.Lease | locuskv.AsyncLease):
            await call(on.release)
        case "close":
            await call(on.close if SYNC else on.aclose)
        case "return":
            endings[name].set_result(args.get("value"))
        case "throw" | "rethrow":
            endings[name].set_exception(RuntimeError(args["message"]) if op == "throw" else last_errors[name])
        case _:
            raise ValueError(f"unknown operation {op!r}")


async def serve(request: dict[str, Any]) -> None:
    request_id, op, on, name = (request.pop(field, "") for field in ("id", "op", "on", "as"))
    args = {field: argument_of(field, value) for field, value in request.items() if value is not None}
    try:
        result = await perform(request_id, op, on, args)
        if name:
            objects[name], result = result, None
        emit(id=request_id, result=result)
    except Exception as error:
        last_errors[on] = error
        fields = {key: getattr(error, key, None) for key in ("outcome", "idempotency_key", "function_code", "data")}
        emit(id=request_id, error={"code": getattr(error, "code", "thrown"), "message": str(error)} | fields)


def source_of(db: Any, args: dict[str, Any]) -> Any:
    keyspace = args.pop("keyspace", None)
    source = db.table(args.pop("table")) if "table" in args else db.keyspace(keyspace)
    return source.partition(args.pop("partition")) if "partition" in args else source


def argument_of(field: str, value: Any) -> Any:
    if field == "keys":
        return [argument_of("key", key) for key in value]
    if field in KEYS and isinstance(value, list):
        return tuple(value)
    return value / 1000 if field in DURATIONS else value


def decode(value: Any) -> Any:
    match value:
        case {"$hex": digits}:
            return bytes.fromhex(digits)
        case {"$int": digits}:
            return int(digits)
    return map_parts(decode, value)


def encode(value: Any) -> Any:
    if isinstance(value, locuskv.Entry):
        value = {field: getattr(value, field, None) for field in ("kind", "key", "value", "timestamp")}
    return {"$hex": value.hex()} if isinstance(value, bytes) else map_parts(encode, value)


def map_parts(function: Callable[[Any], Any], value: Any) -> Any:
    if isinstance(value, dict):
        return {name: function(field) for name, field in value.items()}
    return list(map(function, value)) if isinstance(value, list | tuple) else value


def emit(**line: Any) -> None:
    print(locuskv.dumps(encode(line)).decode(), flush=True)


async def main() -> None:
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(256))
    async with asyncio.TaskGroup() as requests:
        while line := await asyncio.to_thread(sys.stdin.buffer.readline):
            requests.create_task(serve(decode(locuskv.loads(line))))
        os._exit(0)  # Threads may still be blocked in calls.


if __name__ == "__main__":
    asyncio.run(main())
