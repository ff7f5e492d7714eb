"""Watches, which read server-sent events."""

import json
import math
from typing import Self

from .. import _tasks as runtime
from .. import errors
from .._config import header_text
from .._models import Change, change_of
from .._retry import Failure, Request
from .._wire import Fields
from .transport import AsyncStream, AsyncTransport


class AsyncWatch:
    """An iterator over changes, which waits through outages and resumes without gaps or repeats.

    It starts when its `async with` block is entered, or else with the first iteration.
    """

    def __init__(self, transport: AsyncTransport, request: Request, position: str | None) -> None:
        if position is not None:
            request.headers["Last-Event-ID"] = header_text("position", position)
        self._request = request
        self._kinds = ("put", "delete", "resolved") if request.params["resolved"] else ("put", "delete")
        self._stream = AsyncStream(transport, request, transport.timeouts.watch_idle)
        self._started = False
        self._reading = runtime.Lock()

    @property
    def position(self) -> str | None:
        """The point after the last change that was returned, at which another watch can resume."""
        return self._request.headers.get("Last-Event-ID")

    async def __aenter__(self) -> Self:
        if not self._started:
            await self._next_of("start")
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.aclose()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Change:
        if event := await self._next_of(*self._kinds):
            return change_of(json.loads(event["data"]), event["id"])
        raise StopAsyncIteration

    async def aclose(self) -> None:
        """Ends the watch, and an iteration that is waiting in another thread or task."""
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
                error = errors.UnavailableError("the stream of changes has ended", "unavailable")
                await self._stream.recover(Failure(error))
            elif line:
                name, _, value = line.decode().partition(": ")
                event[name] = value
            elif "data" in event:
                return event
        return None
