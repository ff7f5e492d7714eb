"""The client, and its calls of functions."""

import copy
import warnings
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from typing import Any, Self, TypeVar, overload
from urllib.parse import unquote

from .. import _config as config
from .. import _tasks as runtime
from .. import _wire as wire
from .._hints import home_of
from .._retry import Request, Timeouts
from .._wire import Duration, Key, Time, Value
from ..errors import LocusError
from ..tuples import Element
from .app import AsyncApp
from .contention import AsyncContender, Lines
from .keyspace import AsyncKeyspace
from .lock import AsyncLock
from .pool import AsyncPool
from .queue import AsyncQueue
from .table import AsyncTable, R
from .transaction import AsyncTransaction, transact
from .transport import AsyncStream, AsyncTransport, Reply
from .view import AsyncView
from .watch import AsyncSubscription

T = TypeVar("T")


class AsyncLocus:
    """A client of a cluster. It connects on first use, and is safe for concurrent use.

    Args:
        urls: The HTTP addresses of nodes, in a list or separated by commas. The default is $LOCUS_URL, or else
            http://127.0.0.1:27400.
        token: The user's token. The default is $LOCUS_TOKEN.
        ca: A PEM file with the authorities to trust. The default is $LOCUS_TLS_CA, or else the public ones.
        cert: A PEM file with a client certificate. The default is $LOCUS_TLS_CERT.
        key: A PEM file with its private key. The default is $LOCUS_TLS_KEY.
        timeout: The time for an operation, including all its attempts.
        attempt_timeout: The silence after which a request goes to another node. It doubles each time. Queries,
            runs and waits stay for as long as their node answers a health check within this time.
        watch_idle_timeout: The longest silence before a watch reconnects. Usually attempt_timeout ends it first.
        max_requests: The number of concurrent requests above which callers wait. Streams, locks, renewals and
            waiting claims do not count.
    """

    def __init__(
        self,
        urls: str | Sequence[str] | None = None,
        *,
        token: str | None = None,
        ca: config.File | None = None,
        cert: config.File | None = None,
        key: config.File | None = None,
        timeout: Duration = 30,
        attempt_timeout: Duration = 3,
        watch_idle_timeout: Duration = 40,
        max_requests: int = 100,
    ) -> None:
        if max_requests < 1:
            raise ValueError("max_requests must be positive")
        nodes = config.node_urls(urls)
        pool = AsyncPool(nodes, config.headers(token), config.tls_context(nodes, ca, cert, key), max_requests)
        timeouts = Timeouts(wire.seconds(timeout), wire.seconds(attempt_timeout), wire.seconds(watch_idle_timeout))
        self._transport = AsyncTransport(pool, timeouts)
        self._lines = Lines()
        self._read_only: set[str] = set()  # the functions of which a node has said that they cannot write
        self._partition_fields: dict[str, str] = {}  # for each function, where its argument names the partition

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Closes the connections. Pending operations fail with the code "closed", workers stop, and locks expire."""
        await runtime.clean_up(self._transport.pool.aclose)

    def with_timeout(self, timeout: Duration) -> Self:
        """Returns a client with another timeout that shares the connections, so closing either closes both."""
        other = copy.copy(self)
        other._transport = self._transport.within(wire.seconds(timeout))
        return other

    def app(self, name: str) -> AsyncApp:
        """Returns an app, without checking that it exists. Call its functions as in `db.app("shop").buy(order)`."""
        return AsyncApp(self, name)

    def keyspace(self, name: str = "default") -> AsyncKeyspace:
        """Returns a keyspace, without checking that it exists."""
        return AsyncKeyspace(self._transport, name)

    @overload
    def table(self, name: str) -> AsyncTable[dict[str, Any]]: ...
    @overload
    def table(self, name: str, record_type: type[R]) -> AsyncTable[R]: ...
    def table(self, name: str, record_type: object = None) -> AsyncTable[Any]:
        """Returns a table, without checking that it exists. `record_type` is a TypedDict for type checkers."""
        return AsyncTable(self._transport, name)

    def queue(self, name: str, *, keyspace: str = "queues") -> AsyncQueue:
        """Returns a queue, without checking that it exists."""
        return AsyncQueue(self._transport, keyspace, name)

    def lock(
        self,
        name: str,
        *,
        keyspace: str = "default",
        ttl: Duration = 15,
        wait: Duration | None = None,
        value: Value = "",
    ) -> AsyncLock:
        """Returns a lock, without acquiring it.

        Args:
            ttl: For how long a holder that has crashed keeps the lock.
            wait: For how long to wait for the lock; by default without limit. Waiters are served in arrival order,
                but join the line again every 10 minutes. If a node fails, the wait can take 25 seconds longer.
            value: What `locus locks list` shows about the holder.
        """
        return AsyncLock(self._transport, keyspace, name, ttl, wait, value)

    async def transact(self, callback: Callable[[AsyncTransaction], runtime.Returned[T]]) -> T:
        """Runs a callback as a strictly serializable transaction, and returns its result.

        After a conflict the callback runs again, so it should have no other effects. If it raises, nothing is written.
        Its result or exception reaches the caller only if its reads were consistent.
        """
        runtime.check_callback(callback)
        with closing(AsyncContender(self._lines)) as contender:
            return await transact(self._transport, contender, callback)

    async def view(self, callback: Callable[[AsyncView], runtime.Returned[T]], *, at: Time | None = None) -> T:
        """Runs a callback once on one snapshot, and returns its result. It never conflicts and delays no writer.

        The first read takes the snapshot, which needs all ranges of the cluster. The timeout applies to each read.
        """
        return await runtime.resolve(callback(AsyncView(self._transport, at)))

    async def call(
        self,
        function: str,
        argument: object = None,
        *,
        keyspace: str | None = None,
        key: Key | None = None,
        home: Key | None = None,
        partition: Element = None,
        version: int | None = None,
        idempotency_key: str | None = None,
    ) -> Any:
        """Calls a function once: by itself, on a `key`, or as a procedure at a `home` key or a table's `partition`.

        A view needs no home, nor does an app's function such as "shop:buy". The argument and the result are JSON.
        If the argument is bytes, both are raw bytes.
        """
        target = wire.keys(key=key, home=home)
        request = _request(
            "call", function, argument, keyspace=keyspace, partition=partition, version=version, **target
        )
        may_write = keyspace or ":" in function
        if field := self._partition_fields.get(function):
            partition = _field_of(argument, field)
        if may_write:
            request.home = home_of(keyspace or function, key or home or partition)

        reply = None if idempotency_key else await self._call_as_read(function, request)
        if reply is None:
            reply = await self._transport.send(request.once(idempotency_key) if may_write else request)
            if "Locus-Read-Only" in reply.headers:
                self._read_only.add(function)
        if field := reply.headers.get("Locus-Partition-Field"):
            self._partition_fields[function] = unquote(field)
        return reply.body if isinstance(argument, bytes) else reply.json()

    async def _call_as_read(self, function: str, request: Request) -> Reply | None:
        """Calls a function if it is known not to write, so that a timeout does not leave the outcome unknown."""
        if function in self._read_only:
            try:
                return await self._transport.send(replace(request, params={**request.params, "read_only": "true"}))
            except LocusError as error:
                # The active version may write, or the node is of a release that lacks the parameter.
                if error.code != "invalid":
                    raise
                self._read_only.discard(function)
        return None

    def subscribe(
        self,
        view: str,
        argument: object = None,
        *,
        keyspace: str | None = None,
        home: Key | None = None,
        partition: Element = None,
        version: int | None = None,
        on_error: Callable[[LocusError], object] | None = None,
    ) -> AsyncSubscription:
        """Yields the result of a view function, and again whenever it changes. A slow loop skips to the latest result.

        If the view's code fails, the iteration calls `on_error` and goes on. Without that, it raises the error.
        """
        target = {"keyspace": keyspace, "partition": partition, "version": version} | wire.keys(home=home)
        return AsyncSubscription(self._transport, _request("subscribe", view, argument, **target), on_error)

    async def run(
        self,
        function: str,
        argument: object = None,
        *,
        keyspace: str,
        partition: Element = None,
        prefix: Key | None = None,
        at: Time | None = None,
        version: int | None = None,
    ) -> Any:
        """Runs a range function over a keyspace or a table. The argument and the result are as for `call`."""
        span = {"partition": partition} | wire.keys(prefix=prefix)
        request = _request("run", function, argument, keyspace=keyspace, at=at, version=version, **span)
        reply = await self._transport.send(request)
        return reply.body if isinstance(argument, bytes) else reply.json()

    async def map(
        self,
        function: str,
        argument: object = None,
        *,
        keyspace: str,
        partition: Element = None,
        prefix: Key | None = None,
        at: Time | None = None,
        version: int | None = None,
    ) -> AsyncIterator[Any]:
        """Yields the outputs of a map function. If the node fails after the first one, it raises UnavailableError."""
        span = {"partition": partition} | wire.keys(prefix=prefix)
        request = _request("run", function, argument, keyspace=keyspace, at=at, version=version, stream=True, **span)
        request.headers["Locus-Late-Warnings"] = "inline"
        stream = AsyncStream(self._transport, request)
        try:
            while line := await stream.read_line():
                stream.resumable = False  # Outputs have no position to continue from.
                if line.startswith(b"#"):
                    warnings.warn(line[1:].decode(), stacklevel=2)
                else:
                    yield wire.loads(line)
        finally:
            await stream.disconnect()


def _field_of(value: object, path: str) -> Any:
    for name in path.split("."):
        value = value.get(name) if isinstance(value, Mapping) else None
    return value


def _request(verb: str, function: str, argument: object, **params: object) -> Request:
    body, kind = (argument, "octet-stream") if isinstance(argument, bytes) else (wire.dumps(argument), "json")
    headers = {"Content-Type": f"application/{kind}"}
    return Request("POST", wire.path(verb, function), params, body, headers, slow=verb == "run")
