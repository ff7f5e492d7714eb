"""Concurrency for the async client. The module _threads has the same names for the sync client."""

import asyncio
from asyncio import Event as Event
from asyncio import Lock as Lock
from asyncio import Semaphore as Semaphore
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, TypeAlias, TypeVar

T = TypeVar("T")
Returned: TypeAlias = Awaitable[T]
current = asyncio.current_task


def check_callback(callback: object) -> None:
    if not callable(callback):
        raise TypeError(f"expected a function, not {callback!r}")


async def resolve(returned: Awaitable[T] | T) -> T:
    """Returns the result of a callback, which need not be async."""
    return await returned if isinstance(returned, Awaitable) else returned


async def wait(event: Event, seconds: float) -> bool:
    return await _within(seconds, event.wait())


async def acquire(semaphore: Semaphore, seconds: float) -> bool:
    return await _within(seconds, semaphore.acquire())


async def _within(seconds: float, waiting: Awaitable[bool]) -> bool:
    try:
        async with asyncio.timeout(seconds):
            return await waiting
    except TimeoutError:
        return False


class Task:
    """Runs a function in the background."""

    def __init__(self, function: Callable[[], Coroutine[Any, Any, None]]) -> None:
        self._task = asyncio.create_task(function(), name="locuskv")

    def cancel(self) -> None:
        self._task.cancel()

    async def join(self) -> None:
        await asyncio.wait([self._task])
