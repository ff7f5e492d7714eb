"""Distributed locks."""

import math
import os
from contextlib import suppress
from dataclasses import replace

from .. import _tasks as runtime
from .. import _wire as wire
from .._retry import MAX_WAIT, Request, now
from .._wire import Duration, Value
from ..errors import LocusError, NotOwnerError
from .renewal import AsyncRenewal
from .transport import AsyncTransport, logger

_REJOIN_TIME = 600  # seconds after which a waiter joins again, because nodes do not keep its idempotency key for ever
_WITHDRAW_TIME = 2  # seconds for which a cancelled call tries to withdraw


class AsyncLock:
    """A distributed mutex, which is held during its `async with` block. It is not reentrant.

    Leaving the block raises NotOwnerError if the lock was lost meanwhile. That does not undo the block's writes.
    """

    def __init__(
        self, transport: AsyncTransport, keyspace: str, name: str, ttl: Duration, wait: Duration | None, value: Value
    ) -> None:
        self.keyspace = keyspace
        self.name = name
        self._transport = transport
        self._ttl = wire.duration(ttl)
        self._wait = math.inf if wait is None else wire.seconds(wait)
        self._value = wire.value(value)
        self._leases: dict[object, AsyncLease] = {}  # by the thread or task that is in a block

    async def acquire(self) -> "AsyncLease":
        """Waits for the lock, or raises LockedError. The caller must release the lease."""
        deadline = now() + self._wait
        while True:
            try:
                return await self._contend(min(max(deadline - now(), 0), _REJOIN_TIME))
            except LocusError as error:
                if error.code == "request_id_expired":  # A suspended waiter joins again, and its old entry expires.
                    self._transport.pool.nodes.keys.distrust()
                elif error.code != "locked" or now() >= deadline:
                    raise

    async def __aenter__(self) -> "AsyncLease":
        lease = self._leases[runtime.current()] = await self.acquire()
        return lease

    async def __aexit__(self, raised: type[BaseException] | None, *details: object) -> None:
        # A fixture or an exit stack may leave the block in another thread or task.
        lease = self._leases.pop(runtime.current(), None) or self._leases.popitem()[1]
        if not await lease.release() and raised is None:
            raise NotOwnerError(f"the lock {self.name!r} was lost before the end of its block", "lock_not_held")

    async def _contend(self, wait: float) -> "AsyncLease":
        """Makes one acquisition. One that is abandoned is withdrawn, or it would keep the lock until it expires."""
        asked = wire.duration(min(wait, MAX_WAIT))
        key = self._transport.pool.nodes.keys.next(self._transport.timeouts.total + wait)
        request = self._request("acquire", ttl=self._ttl, wait=asked, value_base64=self._value).once(key)
        cancellation = replace(request, headers=request.headers | {"Locus-Cancel": "true"})
        pending = self._transport.pool.before_closing()

        async def withdraw() -> None:
            with suppress(LocusError):
                await self._transport.within(_WITHDRAW_TIME).send(cancellation)
            pending.pop(withdraw, None)

        pending[withdraw] = True
        try:
            reply = await self._transport.send(replace(request, wait=wait))
            grant = reply.json()
            since, validity = reply.sent + grant["waited_ms"] / 1000, grant["valid_for_ms"] / 1000
            renew = self._request("renew", token=grant["token"], ttl=self._ttl)
            if now() > since + validity / 3:  # The node understates a long wait, to allow for the drift of clocks.
                since = (await self._transport.send(renew)).sent
        except Exception:
            pending.pop(withdraw, None)
            raise
        except BaseException:
            await runtime.clean_up(withdraw)
            raise
        if not pending.pop(withdraw, None):  # Whoever removes the entry decides whether the lock is kept.
            raise LocusError("the client is closed", "closed")
        lost = runtime.Event()
        return AsyncLease(self, int(grant["token"]), lost, AsyncRenewal(self._transport, renew, since, validity, lost))

    def _request(self, verb: str, **fields: object) -> Request:
        return Request("POST", wire.path("locks", self.keyspace, self.name, verb), body=wire.dumps(fields), urgent=True)


class AsyncLease:
    """The hold of a lock, which is renewed in the background until it is released or lost.

    Attributes:
        token: The fencing token, which is greater than those of all earlier holders.
        lost: An event that is set if the lock cannot be renewed, before its time to live ends.
    """

    def __init__(self, lock: AsyncLock, token: int, lost: runtime.Event, renewal: AsyncRenewal) -> None:
        self.lock = lock
        self.token = token
        self.lost = lost
        self._renewal = renewal
        self._released = False
        self._pid = os.getpid()

    @property
    def held(self) -> bool:
        """Whether the lock is still held. This reads the clock, so it is right even after a pause of the process."""
        return self._renewal.is_valid()

    async def release(self) -> bool:
        """Releases the lock, and returns False if it had been lost. If no node answers, the lock is left to expire."""
        if not self._released and self._pid == os.getpid():  # A forked child leaves the lock to its parent.
            self._released = True
            await runtime.clean_up(self._release)
        return not self.lost.is_set()

    async def _release(self) -> None:
        await self._renewal.aclose()
        try:
            await self.lock._transport.send(self.lock._request("release", token=str(self.token)).once())
        except NotOwnerError:
            self.lost.set()
        except LocusError as error:
            logger.warning("cannot release the lock %r: %s", self.lock.name, error)
