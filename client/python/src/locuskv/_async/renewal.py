"""Keeps a lock or a job in the background."""

from dataclasses import replace

from .. import _tasks as runtime
from .._retry import Request, now
from ..errors import LocusError, NotFoundError, NotOwnerError
from .transport import AsyncTransport, logger


class AsyncRenewal:
    """Sends a request after each third of a hold's validity, which counts from sending the last successful one.

    It sets `lost` and ends if the hold is refused or its validity runs out.
    """

    def __init__(
        self, transport: AsyncTransport, request: Request, since: float, validity: float, lost: runtime.Event
    ) -> None:
        self._transport = transport.within(validity * 2 / 3, validity / 4)  # There is time to leave a silent node.
        self._request = replace(request, wanted=self.is_valid)
        self._since = since
        self._validity = validity
        self._lost = lost
        self._stopped = runtime.Event()
        # The expiry has its own timer, so that a request that hangs cannot delay it.
        self._background = [runtime.Task(self._renew), runtime.Task(self._expire)]

    def is_valid(self) -> bool:
        if not self._stopped.is_set() and now() >= self._since + self._validity:
            self._lose()
        return not self._stopped.is_set()

    async def aclose(self) -> None:
        self._stopped.set()
        for task in self._background:
            task.cancel()
        for task in self._background:
            await task.join()

    async def _renew(self) -> None:
        due = self._since + self._validity / 3
        while not await runtime.wait(self._stopped, due - now()) and self.is_valid():
            try:
                self._since = (await self._transport.send(self._request)).sent
                due = self._since + self._validity / 3
            except LocusError as error:
                if isinstance(error, NotOwnerError | NotFoundError) or error.code == "closed":
                    self._lose()
                    return
                logger.warning("%s has failed: %s", self._request.path, error)
                due = now() + self._validity / 10

    async def _expire(self) -> None:
        while self.is_valid():
            await runtime.wait(self._stopped, self._since + self._validity - now())

    def _lose(self) -> None:
        self._stopped.set()
        self._lost.set()
