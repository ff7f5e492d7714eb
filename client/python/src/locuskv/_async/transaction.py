"""Transactions as callbacks.

Nodes keep no state for them. The client logs the callback's operations, and gets each result from a dry run of the
earlier writes and that operation. The commit sends the whole log with a digest of each result that the callback has
seen, and the node refuses it with stale_read if any result is now different.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, TypeVar, overload

from .. import _tasks as runtime
from .. import _wire as wire
from .. import errors
from .._json import frozen
from .._retry import Request, backoff, now
from .._wire import Duration, Fields, Key, Value
from .contention import AsyncContender
from .lock import AsyncLease
from .queue import AsyncJob, AsyncQueue
from .table import AsyncRecords, R
from .transport import AsyncTransport
from .view import AsyncReadKeyspace

T = TypeVar("T")

_READS = {"get", "scan", "table.get", "table.get_many", "table.count", "table.list", "lock.require"}


async def transact(
    transport: AsyncTransport, contender: AsyncContender, callback: "Callable[[AsyncTransaction], runtime.Returned[T]]"
) -> T:
    deadline, runs = now() + transport.timeouts.total, 0
    while True:
        log = _AsyncLog(transport, contender, deadline)
        try:
            result: T = await runtime.resolve(callback(log.calls.track(AsyncTransaction(log))))
            log.calls.check()
        except Exception:
            if await log.finish(commit=False):
                raise
        else:
            if await log.finish(commit=True):
                return result
        contender.end_turn()
        runs += 1
        pause = backoff(runs)
        if now() + pause >= deadline:
            raise errors.ConflictError(f"the transaction ran out of time after {runs} conflicts", "conflict")
        await runtime.wait(transport.pool.closed, pause)


class AsyncTransaction:
    """The argument of a transaction's callback. Its reads see its earlier writes."""

    def __init__(self, log: "_AsyncLog") -> None:
        self._log = log

    def keyspace(self, name: str = "default") -> "AsyncTransactionKeyspace":
        """Returns a keyspace whose operations belong to the transaction."""
        return self._log.calls.track(AsyncTransactionKeyspace(self._log, name))

    @overload
    def table(self, name: str) -> AsyncRecords[dict[str, Any]]: ...
    @overload
    def table(self, name: str, record_type: type[R]) -> AsyncRecords[R]: ...
    def table(self, name: str, record_type: object = None) -> AsyncRecords[Any]:
        """Returns a table whose operations belong to the transaction, which can go on after a DuplicateError."""
        if not isinstance(name, str):
            raise TypeError(f"tx.table takes the name of a table, not {type(name).__name__}")
        return self._log.calls.track(_AsyncTransactionTable(self._log, name))

    def enqueue(self, queue: AsyncQueue, payload: object, *, delay: Duration | None = None) -> None:
        """Adds a job if the transaction commits."""
        if not hasattr(queue, "keyspace"):
            raise TypeError(f"tx.enqueue takes a queue from db.queue, not {type(queue).__name__}")
        job = wire.present(payload_base64=wire.payload(payload), delay=wire.duration(delay))
        self._log.append({"op": "queue.enqueue", "keyspace": queue.keyspace, "queue": queue.name} | job)

    async def ack(self, job: AsyncJob) -> None:
        """Deletes a job with the commit, so that the writes happen once for the job, or raises NotOwnerError."""
        queue = job.queue
        await self._log.run(
            {"op": "queue.ack", "keyspace": queue.keyspace, "queue": queue.name, "receipt": job.receipt}
        )
        self._log.acknowledged.append(job)

    async def require(self, lease: AsyncLease) -> None:
        """Lets the transaction commit only while the lease holds its lock, or raises NotOwnerError."""
        lock = {"keyspace": lease.lock.keyspace, "lock": lease.lock.name, "token": str(lease.token)}
        await self._log.run({"op": "lock.require"} | lock)


class AsyncTransactionKeyspace(AsyncReadKeyspace):
    """A keyspace in a transaction. Its writes are collected for the commit, and return at once."""

    def __init__(self, log: "_AsyncLog", name: str) -> None:
        super().__init__(log.run, name)
        self._log = log

    def put(self, key: Key, value: Value, *, ttl: Duration | None = None) -> None:
        """Stores a value, which expires after `ttl`."""
        self._log.append(self._operation("put", key, value_base64=wire.value(value), ttl=wire.duration(ttl)))

    def put_json(self, key: Key, value: object, *, ttl: Duration | None = None) -> None:
        """Like `put`, but stores the value as JSON."""
        self.put(key, wire.dumps(value), ttl=ttl)

    def delete(self, key: Key) -> None:
        """Deletes a key, which need not exist."""
        self._log.append(self._operation("delete", key))

    def add(self, key: Key, by: int = 1) -> None:
        """Adds to a decimal integer, without conflicting with other additions. A missing key counts as 0."""
        self._log.append(self._operation("add", key, by=by))


@dataclass
class _AsyncTransactionTable(AsyncRecords[Any]):
    log: "_AsyncLog"
    name: str
    seen: int | None = None  # how many of the log's writes it sees, if not all

    async def _pin(self) -> AsyncRecords[Any]:
        return replace(self, seen=await self.log.count_writes())

    async def _run(self, verb: str, idempotency_key: str | None, arguments: list[Fields]) -> Any:
        if idempotency_key is not None:
            raise ValueError("an operation in a transaction cannot have an idempotency key")
        operations = ({"op": f"table.{verb}", "table": self.name} | fields for fields in arguments)
        return await self.log.run(*operations, seen=self.seen)


class _AsyncLog:
    """The operations of one run of a callback."""

    def __init__(self, transport: AsyncTransport, contender: AsyncContender, deadline: float) -> None:
        self.acknowledged: list[AsyncJob] = []
        self.calls = runtime.Calls()
        self._transport = transport
        self._contender = contender
        self._deadline = deadline
        self._operations: list[Fields] = []
        self._dry_runs = 0
        self._failure: Exception | None = None  # It fails the transaction even if the callback has caught it.
        self._ended = False
        self._sending = runtime.Lock()  # A dry run needs the digests of those before it.

    def append(self, operation: Fields) -> None:
        self._check_open()
        self._operations.append(operation)

    async def count_writes(self) -> int:
        async with self._sending:
            return sum(operation["op"] not in _READS for operation in self._operations)

    async def run(self, *given: Fields, seen: int | None = None) -> list[Any]:
        """Logs operations and returns their results. It raises the first refusal, and drops the operations after it.

        Reads that see only the first `seen` writes are logged before the others, so the commit checks them there too.
        """
        operations = frozen(given)  # The callback may change its records before the commit.
        async with self._sending:
            self._check_open()
            place = len(self._operations)  # Other threads or tasks may append writes during the request.
            if seen is not None:
                places = [i for i, operation in enumerate(self._operations) if operation["op"] not in _READS]
                place = min(places[seen:], default=place)
            writes = [operation for operation in self._operations[:place] if operation["op"] not in _READS]
            self._dry_runs += 1
            await self._contender.wait_for_turn(operations, (self._deadline - now()) / 4)
            try:
                answer = await self._send(writes + operations, dry_run=True)
            except errors.LocusError as error:
                self._failure = error
                raise
            for i, operation in enumerate(operations):
                self._operations.insert(place + i, operation | {"expect": answer["digests"][len(writes) + i]})
                if "refusals" in answer and (refusal := answer["refusals"][len(writes) + i]):
                    raise errors.from_json(refusal)
            return list(answer["results"][len(writes) :])

    async def finish(self, *, commit: bool) -> bool:
        """Commits, or only validates what the callback has seen. Returns False if the callback must run again."""
        self._ended = True
        async with self._sending:
            try:
                if self._failure:
                    raise self._failure
                if commit and any(operation["op"] not in _READS for operation in self._operations):
                    await self._commit()
                    return True
            except errors.ConflictError:
                return False
            except (errors.InvalidRequestError, errors.NotFoundError):  # Inconsistent reads may have led to it.
                if await self._validate():
                    raise
                return False
            return await self._validate()

    async def _validate(self) -> bool:
        while self._operations and "expect" not in self._operations[-1]:
            self._operations.pop()
        try:
            if self._dry_runs > 1:
                await self._send(self._operations, dry_run=True)
        except errors.ConflictError:
            return False
        return True

    async def _commit(self) -> None:
        with suppress(errors.ResultNotKeptError):  # The callback has its results already.
            await self._send(self._operations, dry_run=False)
        for job in self.acknowledged:
            job._settled = True

    async def _send(self, operations: list[Fields], *, dry_run: bool) -> Any:
        request = Request("POST", wire.path("txn"), body=wire.dumps({"then": operations, "dry_run": dry_run}))
        # A commit just before the deadline gets the time of one attempt, or its outcome would be unknown.
        timeouts = self._transport.timeouts
        transport = self._transport.within(max(self._deadline - now(), min(timeouts.attempt, timeouts.total)))
        try:
            return (await transport.send(request if dry_run else request.once())).json()
        except errors.ConflictError as error:
            if stale := re.fullmatch(r"then\[(\d+)\]", error.details.get("operation", "")):
                self._contender.lost_at(operations[int(stale[1])])
            raise

    def _check_open(self) -> None:
        if self._ended:
            raise errors.LocusError("the transaction cannot be used after its callback has ended", "closed")
        if self._failure:
            raise self._failure
