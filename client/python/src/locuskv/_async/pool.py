"""The connections of a client."""

import os
import socket
import ssl
import threading
import warnings
from asyncio import AbstractEventLoop
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any
from weakref import WeakKeyDictionary

import httpx

from .. import _tasks as runtime
from .. import _wire as wire
from .._hints import Home
from .._retry import Failure, Limits, Nodes, Request, now
from ..errors import LocusError

_PROBE_LIMIT = 5  # seconds


@dataclass
class _Channel:
    """A transport, with the network stream of its connection to each node."""

    transport: httpx.AsyncHTTPTransport
    streams: dict[str, Any] = field(default_factory=dict)


class AsyncPool:
    """Lends out httpx transports, each of which serves one request at a time.

    A shared transport examines all of its connections for each request, which is slow with dozens of callers.
    """

    def __init__(self, urls: list[str], headers: dict[str, str], tls: ssl.SSLContext, size: int) -> None:
        self.nodes = Nodes(urls)
        self.headers = headers
        self.slots = runtime.Semaphore(size)
        self.closed = runtime.Event()
        self._tls = tls
        self._size = size
        self._mutex = threading.RLock()  # guards the fields below; finalizers and signal handlers may enter it again
        self._pid = os.getpid()
        self._loop: AbstractEventLoop | None = None
        self._idle: list[_Channel] = []
        self._before_closing: dict[Callable[[], Any], bool] = {}
        # The keys are weak, so that a watch that was dropped without being closed does not keep its connection.
        self._lent = WeakKeyDictionary[AsyncExchange, _Channel]()

    def lend(self, exchange: "AsyncExchange") -> _Channel:
        with self._mutex:
            if self.closed.is_set():
                raise Failure(LocusError("the client is closed", "closed"))
            self.adopt()
            channel = self._idle.pop() if self._idle else _Channel(httpx.AsyncHTTPTransport(verify=self._tls))
            self._lent[exchange] = channel
            return channel

    async def take_back(self, exchange: "AsyncExchange") -> None:
        with self._mutex:
            channel = self._lent.pop(exchange, None)
            if channel and exchange.complete and len(self._idle) < self._size and not self.closed.is_set():
                self._idle.append(channel)
                return
        if channel:
            await channel.transport.aclose()

    def interrupt(self, exchange: "AsyncExchange") -> None:
        """Makes a read in another thread or task fail, which closing its socket would not do."""
        with self._mutex, suppress(KeyError, OSError):  # There may be no open connection.
            if connection := self._lent[exchange].streams[exchange.url].get_extra_info("socket"):
                # The shutdown method of a TLS socket would remove the TLS layer from under the reader.
                with socket.fromfd(connection.fileno(), connection.family, connection.type) as plain:
                    plain.shutdown(socket.SHUT_RDWR)

    def learn(self, exchange: "AsyncExchange", home: Home) -> None:
        """Reads the hints of a successful response.

        If the leaseholder's URL is unknown, the search runs in the background, so that no call waits for a dead URL.
        """
        hints = self.nodes.hints
        hints.learn(exchange.url, home, exchange.headers)
        if home and (leaseholder := exchange.headers.get("Locus-Leaseholder")):
            for url in hints.to_probe(leaseholder, now()):
                runtime.Task(partial(self._probe, url))  # Closing the pool interrupts it.

    async def ask(self, url: str, request: Request, limit: float) -> "AsyncExchange":
        """Makes a single attempt at a short request, and discards the body of the response."""
        async with aclosing(AsyncExchange(self, url)) as exchange:
            await exchange.begin(request, Limits(limit, limit))
            await exchange.read_all(now() + limit)
        return exchange

    async def _probe(self, url: str) -> None:
        with suppress(Failure):  # Any user may send this request, and it has no effect.
            self.learn(await self.ask(url, Request("POST", "/v1/request-id"), _PROBE_LIMIT), ())

    def before_closing(self) -> dict[Callable[[], Any], bool]:
        """Returns the functions that the pool removes and calls while it can still send their requests."""
        with self._mutex:
            self.adopt()
            return self._before_closing

    async def aclose(self) -> None:
        pending = self.before_closing()
        for task in [runtime.Task(function) for function in list(pending) if pending.pop(function, None)]:
            await task.join()
        with self._mutex:
            self.closed.set()
            idle, self._idle = self._idle, []
            for exchange in list(self._lent):
                self.interrupt(exchange)
        for channel in idle:
            await channel.transport.aclose()

    def adopt(self) -> None:
        """Forgets what belongs to a parent process or to an earlier event loop, because only they can use it."""
        pid, loop = os.getpid(), runtime.event_loop()
        with self._mutex:
            if (pid, loop) == (self._pid, self._loop):
                return
            if pid == self._pid and self._loop and self._loop.is_running():
                raise RuntimeError("the client is in use by another running event loop; create one for each")
            self._pid, self._loop = pid, loop
            self._idle, self._lent, self._before_closing = [], WeakKeyDictionary(), {}
            self.slots = runtime.Semaphore(self._size)
            if not self.closed.is_set():
                self.closed = runtime.Event()


class AsyncExchange:
    """One attempt at a request. Its methods raise Failure, and its owner must close it."""

    headers: httpx.Headers
    _chunks: AsyncIterator[bytes]

    def __init__(self, pool: AsyncPool, url: str | None = None) -> None:
        self.url = url or pool.nodes.best()
        self.began = now()
        self.complete = False
        self._pool = pool
        self._monitor: tuple[runtime.Task, runtime.Event] | None = None
        self._frozen = False

    async def begin(self, request: Request, limits: Limits, body_limit: float | None = None) -> None:
        """Sends the request, and awaits the headers of a successful response."""
        node, channel = self.url, self._pool.lend(self)

        async def trace(event: str, info: dict[str, Any]) -> None:
            if event in ("connection.connect_tcp.complete", "connection.start_tls.complete"):
                channel.streams[node] = info["return_value"]

        if limits.response > limits.node:
            ended = runtime.Event()
            self._monitor = runtime.Task(lambda: self._check_health(ended, limits.node)), ended
        url = f"{node}{request.path}?{wire.query_string(request.params)}".removesuffix("?")
        timeouts = httpx.Timeout(limits.node, read=limits.response).as_dict()
        try:
            message = httpx.Request(
                request.method, url, headers=self._pool.headers | request.headers, content=request.body
            )
            message.extensions = {"timeout": timeouts, "trace": trace}
            response = await channel.transport.handle_async_request(message)
        except httpx.InvalidURL as error:
            raise ValueError(f"a key or name does not fit into a URL: {error}") from None
        except (httpx.RequestError, ssl.SSLError) as error:
            raise self._failure(error) from None
        self.headers, self._chunks = response.headers, response.aiter_bytes()
        if not response.is_success:
            raise Failure.of_response(node, response, await self.read_all(now() + limits.node))
        for warning in self.headers.get_list("Locus-Warning"):
            warnings.warn(warning, stacklevel=4)
        if body_limit and "Locus-Heartbeat" in self.headers:  # The node sends something every second.
            body_limit = min(body_limit, max(limits.node, 3))
        if body_limit:
            timeouts["read"] = body_limit  # The transport looks this up again when it begins to read the body.

    async def read(self) -> bytes:
        """Returns the next part of the body, which is empty at its end."""
        try:
            chunk = await anext(self._chunks, b"")
        except (httpx.RequestError, ssl.SSLError) as error:
            raise self._failure(error) from None
        self.complete = not chunk
        return chunk

    async def read_all(self, deadline: float) -> bytes:
        chunks: list[bytes] = []
        while chunk := await self.read():
            if chunks and now() > deadline:
                raise self._failure(httpx.ReadTimeout("the response is too slow"))
            chunks.append(chunk)
        return b"".join(chunks)

    async def aclose(self) -> None:
        if self._monitor:
            task, ended = self._monitor
            ended.set()
            task.cancel()  # The caller does not wait for a last health check, which ends within its limit.
        await self._pool.take_back(self)

    async def _check_health(self, ended: runtime.Event, limit: float) -> None:
        """Interrupts a long request if its node is frozen. Any response shows that it is not."""
        while not await runtime.wait(ended, limit):
            try:
                await self._pool.ask(self.url, Request("GET", "/healthz"), limit)
            except Failure as failure:
                if failure.error.code == "timeout":
                    self._frozen = True
                    self._pool.interrupt(self)

    def _failure(self, cause: Exception) -> Failure:
        return Failure.of_connection(self.url, httpx.ReadTimeout("the node is frozen") if self._frozen else cause)
