"""The connections of a client."""

import os
import socket
import ssl
import threading
from collections.abc import AsyncIterator
from contextlib import suppress
from weakref import WeakKeyDictionary

import httpx

from .. import _tasks as runtime
from .. import _wire as wire
from .._retry import Failure, Nodes, Request, now
from ..errors import LocusError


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
        self._idle: list[httpx.AsyncHTTPTransport] = []
        # The keys are weak, so that a watch that was dropped without being closed does not keep its connection.
        self._lent = WeakKeyDictionary[AsyncExchange, httpx.AsyncHTTPTransport]()

    def lend(self, exchange: "AsyncExchange") -> httpx.AsyncHTTPTransport:
        with self._mutex:
            if self.closed.is_set():
                raise Failure(LocusError("the client is closed", "closed"))
            self._forget_after_fork()
            self._lent[exchange] = self._idle.pop() if self._idle else httpx.AsyncHTTPTransport(verify=self._tls)
            return self._lent[exchange]

    async def take_back(self, exchange: "AsyncExchange") -> None:
        with self._mutex:
            transport = self._lent.pop(exchange, None)
            if transport and exchange.complete and len(self._idle) < self._size and not self.closed.is_set():
                self._idle.append(transport)
                return
        if transport:
            await transport.aclose()

    async def aclose(self) -> None:
        with self._mutex:
            self.closed.set()
            self._forget_after_fork()
            idle, self._idle, exchanges = self._idle, [], list(self._lent)
        for exchange in exchanges:
            exchange.interrupt()
        for transport in idle:
            await transport.aclose()

    def _forget_after_fork(self) -> None:
        """Keeps a child process from reading the responses to its parent's requests."""
        if self._pid != os.getpid():
            self._pid, self._idle, self._lent = os.getpid(), [], WeakKeyDictionary()


class AsyncExchange:
    """One attempt at a request. Its methods raise Failure, and its owner must close it."""

    headers: httpx.Headers
    _chunks: AsyncIterator[bytes]

    def __init__(self, pool: AsyncPool) -> None:
        self.url = pool.nodes.best()
        self.began = now()
        self.complete = False
        self._pool = pool
        self._response: httpx.Response | None = None

    async def begin(self, request: Request, limit: float, body_limit: float | None = None) -> None:
        """Sends the request, and awaits the headers of a successful response. The limits are seconds of silence."""
        url = f"{self.url}{request.path}?{wire.query_string(request.params)}"
        headers, timeouts = self._pool.headers | request.headers, httpx.Timeout(limit).as_dict()
        try:
            message = httpx.Request(request.method, url, headers=headers, content=request.body)
            message.extensions["timeout"] = timeouts
            response = await self._pool.lend(self).handle_async_request(message)
        except httpx.InvalidURL as error:
            raise ValueError(f"a key or name does not fit into a URL: {error}") from None
        except (httpx.RequestError, ssl.SSLError) as error:
            raise Failure.of_connection(self.url, error) from None
        self._response, self.headers, self._chunks = response, response.headers, response.aiter_bytes()
        if not response.is_success:
            raise Failure.of_response(self.url, response, await self.read_all(now() + limit))
        timeouts["read"] = body_limit or limit  # The transport looks this up again when it begins to read the body.

    async def read(self) -> bytes:
        """Returns the next part of the body, which is empty at its end."""
        try:
            chunk = await anext(self._chunks, b"")
        except (httpx.RequestError, ssl.SSLError) as error:
            raise Failure.of_connection(self.url, error) from None
        self.complete = not chunk
        return chunk

    async def read_all(self, deadline: float) -> bytes:
        chunks: list[bytes] = []
        while chunk := await self.read():
            if chunks and now() > deadline:
                raise Failure.of_connection(self.url, httpx.ReadTimeout("the response is too slow"))
            chunks.append(chunk)
        return b"".join(chunks)

    def interrupt(self) -> None:
        """Makes a read in another thread or task fail, which closing the socket would not do."""
        if self._response and not self._response.is_closed:
            with suppress(OSError):  # The connection is closed already.
                connection = self._response.extensions["network_stream"].get_extra_info("socket")
                # The shutdown method of a TLS socket would remove the TLS layer from under the reader.
                with socket.fromfd(connection.fileno(), connection.family, connection.type) as plain:
                    plain.shutdown(socket.SHUT_RDWR)

    async def aclose(self) -> None:
        await self._pool.take_back(self)
