"""Sends requests, and repeats them on other nodes as the module _retry decides."""

import logging
import math
from collections import deque
from contextlib import aclosing, suppress
from dataclasses import dataclass, replace
from typing import Any, Self

import httpx

from .. import _tasks as runtime
from .. import _wire as wire
from .._retry import Attempts, Failure, Request, Timeouts, backoff
from ..errors import UnavailableError
from .pool import AsyncExchange, AsyncPool

logger = logging.getLogger("locuskv")


@dataclass(slots=True)
class Reply:
    headers: httpx.Headers
    body: bytes
    sent: float  # when the successful attempt began

    def json(self) -> Any:
        return wire.loads(self.body) if self.body.strip() else None

    def timestamp(self) -> str:
        return self.headers["ETag"].removeprefix("W/").strip('"')  # A proxy may have marked it as weak.


@dataclass(frozen=True)
class AsyncTransport:
    pool: AsyncPool
    timeouts: Timeouts

    def within(self, total: float, attempt: float = math.inf) -> Self:
        """Returns a transport with the same connections and other timeouts."""
        return replace(self, timeouts=replace(self.timeouts, total=total, attempt=min(attempt, self.timeouts.attempt)))

    async def send(self, request: Request) -> Reply:
        """Returns the whole of a successful response, or raises LocusError."""
        self.pool.adopt()
        attempts, slots = Attempts(request, self.pool.nodes, self.timeouts), self.pool.slots
        needs_slot = not (request.wait or request.urgent)  # Waiters must not keep a holder from releasing its lock.
        if needs_slot and not await runtime.acquire(slots, self.timeouts.total):
            attempts.give_up(UnavailableError("the client had max_requests other requests in progress", "timeout"))
        try:
            url = self.pool.nodes.hints.url_of(request.home)
            while True:
                try:
                    async with aclosing(AsyncExchange(self.pool, url)) as exchange:
                        await exchange.begin(request, attempts.begin())
                        body = await exchange.read_all(attempts.deadline + request.wait)
                        self.pool.nodes.keys.learn(exchange.headers, exchange.began)
                        self.pool.learn(exchange, request.home)
                        return Reply(exchange.headers, body, exchange.began)
                except Failure as failure:
                    url = None  # Only the first attempt follows a hint.
                    pause = attempts.pause_after(exchange.url, failure)
                    logger.info("repeating %s %s: %s", request.method, request.path, failure.error)
                await runtime.wait(self.pool.closed, pause)
        finally:
            if needs_slot:
                slots.release()

    async def define(self, method: str, path: str, /, **fields: object) -> Reply:
        """Creates or drops a keyspace, table or queue."""
        body = wire.dumps(wire.present(**fields)) if fields else None
        return await self.send(Request(method, path, body=body, slow=True).once())


class AsyncStream:
    """Reads the lines of a long response. After a failure it sends the request again, so the owner must keep the
    request up to date with the lines that it has consumed. The timeout applies to each outage.
    """

    def __init__(self, transport: AsyncTransport, request: Request, idle_limit: float | None = None) -> None:
        self.transport = transport
        self.resumable = True
        self.snapshot: str | None = None  # the timestamp at which the node reads, if it tells
        self.closed = runtime.Event()
        self.exchange = AsyncExchange(transport.pool)
        self._request = request
        self._idle_limit = idle_limit
        self._attempts: Attempts | None = None  # since the last line
        self._connected = False
        self._lines: deque[bytes] = deque()
        self._partial = b""

    async def read_line(self) -> bytes | None:
        """Returns the next whole line, or None if the response is complete or the stream is closed."""
        while not self.closed.is_set():
            if self._lines:
                self._attempts = None
                return self._lines.popleft()
            if self._connected and self.exchange.complete:
                break
            try:
                await self._receive()
            except Failure as failure:
                await self.recover(failure)
            except BaseException:  # A cancelled read leaves the connection unusable.
                await self.disconnect()
                raise
        return None

    async def recover(self, failure: Failure) -> None:
        """Waits until the next attempt is due, or raises LocusError."""
        attempts = self._current_attempts()
        await self.disconnect()
        if self.closed.is_set():
            return
        if not self.resumable:
            attempts.give_up(failure.error)
        pause = attempts.pause_after(self.exchange.url, failure)
        logger.info("resuming %s: %s", self._request.path, failure.error)
        self._attempts = attempts
        await runtime.wait(self.closed, pause or backoff(4))  # A stream may break again after its first line.

    async def finish(self) -> None:
        """Reads the end of a response whose lines have all arrived, so that its connection can be used again."""
        if self._connected:
            with suppress(Failure):
                await self.exchange.read()

    async def disconnect(self) -> None:
        self._connected, self._attempts, self._lines, self._partial = False, None, deque(), b""
        await self.exchange.aclose()

    def _current_attempts(self) -> Attempts:
        self._attempts = self._attempts or Attempts(self._request, self.transport.pool.nodes, self.transport.timeouts)
        return self._attempts

    async def _receive(self) -> None:
        if not self._connected:
            self.exchange = AsyncExchange(self.transport.pool)
            await self.exchange.begin(self._request, self._current_attempts().begin(), self._idle_limit)
            self._connected, self.snapshot = True, self.exchange.headers.get("Locus-Timestamp")
            return
        *lines, self._partial = (self._partial + await self.exchange.read()).split(b"\n")
        self._lines.extend(lines)
        if self.exchange.complete and self._partial:
            raise Failure(UnavailableError(f"the response of {self.exchange.url} ends within a line", "unavailable"))
