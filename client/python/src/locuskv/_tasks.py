"""Concurrency for the async client. The module _threads has the same names for the sync client."""

import asyncio
import functools
import inspect
from asyncio import Event as Event
from asyncio import Lock as Lock
from asyncio import Semaphore as Semaphore
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, TypeAlias, TypeVar

import anyio

T = TypeVar("T")
Returned: TypeAlias = Awaitable[T]
current = asyncio.current_task
event_loop = asyncio.get_running_loop
_GRACE = 2  # seconds for which a cancellation by asyncio waits for a cleanup


def check_callback(callback: object) -> None:
    if not callable(callback):
        raise TypeError(f"expected a function, not {callback!r}")


async def resolve(returned: Awaitable[T] | T) -> T:
    """Returns the result of a callback, which need not be async."""
    try:
        return await returned if isinstance(returned, Awaitable) else returned
    except asyncio.CancelledError as error:
        if (task := current()) and task.cancelling():
            raise
        raise RuntimeError("the callback has awaited something that was cancelled") from error


async def wait(event: Event, seconds: float) -> bool:
    return await _within(seconds, event.wait())


async def acquire(semaphore: Semaphore, seconds: float) -> bool:
    return await _within(seconds, semaphore.acquire())


async def clean_up(function: Callable[[], Coroutine[Any, Any, None]]) -> None:
    """Runs a function to its end even if the caller is cancelled, which anyio does again at each await."""
    task = asyncio.create_task(function(), name="locuskv")
    with anyio.CancelScope(shield=True):
        try:
            await asyncio.shield(task)
        except asyncio.CancelledError:  # The caller may close the client or the event loop next.
            await asyncio.wait([task], timeout=_GRACE)
            raise


async def _within(seconds: float, waiting: Awaitable[bool]) -> bool:
    try:
        async with asyncio.timeout(seconds):
            return await waiting
    except TimeoutError:
        return False


class Calls:
    """Notices a forgotten await, after which a transaction would commit only a part of its work."""

    def __init__(self) -> None:
        self._made: list[Coroutine[Any, Any, object]] = []

    def track(self, owner: T) -> T:
        """Makes the async methods of an object record their calls."""
        kind: type = type(owner)
        for name in _async_methods(kind):
            setattr(owner, name, functools.partial(self._record, getattr(owner, name)))
        return owner

    def check(self) -> None:
        for call in self._made:
            if inspect.getcoroutinestate(call) != inspect.CORO_CLOSED:
                raise TypeError(f"{call.__name__}() was not awaited, so the transaction was not committed")

    def _record(self, method: Callable[..., Coroutine[Any, Any, object]], /, *args: object, **named: object) -> object:
        self._made.append(method(*args, **named))
        return self._made[-1]


@functools.cache
def _async_methods(kind: type) -> list[str]:
    return [name for name, _ in inspect.getmembers(kind, inspect.iscoroutinefunction) if not name.startswith("_")]


class Task:
    """Runs a function in the background."""

    def __init__(self, function: Callable[[], Coroutine[Any, Any, None]]) -> None:
        self._task = asyncio.create_task(function(), name="locuskv")

    def cancel(self) -> None:
        self._task.cancel()

    async def join(self) -> None:
        if not self._task.done():  # Otherwise its event loop may be closed.
            await asyncio.wait([self._task])
