"""Concurrency for the sync client. The module _tasks has the same names for the async client."""

import contextvars
import inspect
import threading
from asyncio import AbstractEventLoop
from collections.abc import Callable
from threading import Event as Event
from threading import Lock as Lock
from threading import Semaphore as Semaphore
from typing import Annotated, TypeAlias, TypeVar

T = TypeVar("T")
Returned: TypeAlias = Annotated[T, "not awaitable"]
current = threading.current_thread


def event_loop() -> AbstractEventLoop | None:
    return None


def check_callback(callback: object) -> None:
    if not callable(callback) or inspect.iscoroutinefunction(callback):
        raise TypeError(f"expected a plain function, not {callback!r}; an async one needs AsyncLocus")


def resolve(returned: T) -> T:
    """Returns the result of a callback. An async callback has not run, so it must not count as successful."""
    if inspect.iscoroutine(returned):
        returned.close()
        raise TypeError("an async callback needs AsyncLocus instead of Locus")
    return returned


def wait(event: Event, seconds: float) -> bool:
    return event.wait(seconds)


def acquire(semaphore: Semaphore, seconds: float) -> bool:
    return semaphore.acquire(timeout=seconds)


def clean_up(function: Callable[[], None]) -> None:
    function()


class Calls:
    """Has nothing to notice, because a sync call needs no await."""

    def track(self, owner: T) -> T:
        return owner

    def check(self) -> None:
        pass


class Task:
    """Runs a function in the background, without keeping the program from exiting."""

    def __init__(self, function: Callable[[], None]) -> None:
        self._done = Event()  # Before Python 3.13, Ctrl-C in Thread.join makes the next join return at once.
        context = contextvars.copy_context()
        threading.Thread(target=context.run, args=(self._run, function), name="locuskv", daemon=True).start()

    def cancel(self) -> None:
        """Does nothing, because a thread cannot be interrupted."""

    def join(self) -> None:
        self._done.wait()

    def _run(self, function: Callable[[], None]) -> None:
        try:
            function()
        finally:
            self._done.set()
