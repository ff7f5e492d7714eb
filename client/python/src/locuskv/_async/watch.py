"""Watches and subscriptions, which read server-sent events."""

import json
import math
from collections.abc import AsyncIterator, Callable
from typing import Any, Self

from .. import _tasks as runtime
from .. import errors
from .._config import header_text
from .._models import Change, change_of
from .._retry import Failure, Request
from .._wire import Fields, loads
from .transport import AsyncStream, AsyncTransport


class AsyncEvents:
    """Server-sent events. After the first one, the stream waits through outages and resumes until it is closed."""

    def __init__(self, transport: AsyncTransport, request: Request, silence: float) -> None:
        request.headers["Locus-Heartbeat"] = "1s"
        self._request = request
        self._stream = AsyncStream(transport, request, silence)
        self._started = False
        self._reading = runtime.Lock()

    async def __aexit__(self, *exception: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Ends the stream, and an iteration that is waiting in another thread or task."""
        self._stream.closed.set()
        self._stream.transport.pool.interrupt(self._stream.exchange)
        if not self._reading.locked():  # Otherwise the reader disconnects.
            await self._stream.disconnect()

    async def _next_of(self, *kinds: str) -> Fields | None:
        async with self._reading:
            while event := await self._read_event():
                if event["event"] == "failure":
                    fields, retry_after = json.loads(event["data"]), int(event.get("retry", 0)) / 1000
                    error = errors.from_json(fields, fields["status"])
                    await self._stream.recover(Failure(error, retry_after=retry_after))
                    continue
                if not self._started:
                    self._started, self._stream.transport = True, self._stream.transport.within(math.inf)
                self._request.headers["Last-Event-ID"] = event["id"]
                if event["event"] in kinds:
                    return event
            await self._stream.disconnect()
            return None

    async def _read_event(self) -> Fields | None:
        """Returns the next event. The fields of one that was cut off are overwritten by those of the next."""
        event: Fields = {}
        while not self._stream.closed.is_set():
            line = await self._stream.read_line()
            if line is None:
                error = errors.UnavailableError("the stream of events has ended", "unavailable")
                await self._stream.recover(Failure(error))
            elif line:
                name, _, value = line.decode().partition(": ")
                event[name] = value
            elif "data" in event:
                return event
        return None


class AsyncWatch(AsyncEvents):
    """An iterator over changes, which waits through outages and resumes without gaps or repeats.

    It starts when its `async with` block is entered, or else with the first iteration.
    """

    def __init__(self, transport: AsyncTransport, request: Request, position: str | None) -> None:
        if position is not None:
            request.headers["Last-Event-ID"] = header_text("position", position)
        super().__init__(transport, request, transport.timeouts.watch_idle)
        self._kinds = ("put", "delete", "resolved") if request.params["resolved"] else ("put", "delete")

    @property
    def position(self) -> str | None:
        """The point after the last change that was returned, at which another watch can resume."""
        return self._request.headers.get("Last-Event-ID")

    async def __aenter__(self) -> Self:
        if not self._started:
            await self._next_of("start")
        return self

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Change:
        if event := await self._next_of(*self._kinds):
            return change_of(json.loads(event["data"]), event["id"])
        raise StopAsyncIteration


class AsyncSubscription(AsyncEvents):
    """The results of a view. It starts with its `async for` loop, and leaving that loop closes it."""

    def __init__(self, transport: AsyncTransport, request: Request, on_error: Callable[..., Any] | None) -> None:
        super().__init__(transport, request, transport.timeouts.watch_idle / 3)  # Its heartbeats are more frequent.
        self._on_error = on_error
        self._latest: tuple[str, str] | Exception | None = None  # an event's name and data, or why no more follow
        self._changed = runtime.Event()
        self._receiver: runtime.Task | None = None

    async def __aenter__(self) -> Self:
        return self

    async def __aiter__(self) -> AsyncIterator[Any]:
        if self._receiver:
            raise TypeError("a subscription can have only one loop")
        self._receiver, last = runtime.Task(self._receive), None
        async with self:
            while await self._changed.wait():
                self._changed.clear()
                if self._stream.closed.is_set():
                    return
                if isinstance(latest := self._latest, Exception):
                    raise latest
                if latest and latest != last:
                    name, data = last = latest
                    if name == "result":
                        yield loads(data)
                    elif self._on_error:
                        await runtime.resolve(self._on_error(errors.from_json(loads(data))))
                    else:
                        raise errors.from_json(loads(data))

    async def _receive(self) -> None:
        """Reads events as they arrive and keeps only the last, so that no backlog builds up behind a slow consumer."""
        try:
            while event := await self._next_of("result", "error"):
                self._latest = event["event"], event["data"]
                self._changed.set()
        except Exception as error:
            self._latest = error
        self._changed.set()
