"""The functions of an app."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from ..errors import LocusError
from .watch import AsyncSubscription

if TYPE_CHECKING:
    from .client import AsyncLocus


class AsyncFunction:
    """A procedure or a view of an app. The node finds its home in the argument."""

    def __init__(self, db: "AsyncLocus", name: str) -> None:
        self._db = db
        self._name = name

    async def __call__(self, argument: object = None, *, idempotency_key: str | None = None) -> Any:
        """Returns the function's result. A procedure takes effect once."""
        return await self._db.call(self._name, argument, idempotency_key=idempotency_key)

    def subscribe(
        self, argument: object = None, *, on_error: Callable[[LocusError], object] | None = None
    ) -> AsyncSubscription:
        """Yields the result of a view, and again whenever it changes, like the client's `subscribe`."""
        return self._db.subscribe(self._name, argument, on_error=on_error)


class AsyncApp:
    """An app, whose attributes are its functions."""

    def __init__(self, db: "AsyncLocus", name: str) -> None:
        self._db = db
        self._name = name

    def __getattr__(self, function: str) -> AsyncFunction:
        if function.startswith("_"):  # Python and its tools look for such names, which no function can have.
            raise AttributeError(function)
        return AsyncFunction(self._db, f"{self._name}:{function}")
