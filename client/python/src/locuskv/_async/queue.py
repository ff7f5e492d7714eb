"""Work queues and their workers."""

import math
from collections.abc import Callable
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Any

from .. import _tasks as runtime
from .. import _wire as wire
from .._models import QueueCounts
from .._retry import MAX_WAIT, Request, is_temporary, now
from .._wire import Duration
from ..errors import LocusError
from .renewal import AsyncRenewal
from .transport import AsyncTransport, logger

# A worker's claim waits for this many seconds. A worker that stops lets it finish, so that no job is left hidden.
_POLL = 2
_MAX_REASON = 200  # characters


class AsyncQueue:
    """A queue whose jobs are delivered at least once."""

    def __init__(self, transport: AsyncTransport, keyspace: str, name: str) -> None:
        self.keyspace = keyspace
        self.name = name
        self._transport = transport
        self._path = wire.path("queues", keyspace, name)

    async def create(self) -> None:
        """Creates the queue and its keyspace, unless they exist."""
        await self._transport.define("PUT", self._path)

    async def purge(self) -> None:
        """Deletes jobs until the queue is empty, including dead letters and jobs in flight."""
        await self._transport.define("POST", f"{self._path}/purge")

    async def drop(self) -> None:
        """Deletes the queue with its jobs."""
        await self._transport.define("DELETE", self._path)

    async def enqueue(self, payload: object, *, delay: Duration = 0, idempotency_key: str | None = None) -> str:
        """Adds a job, and returns its ID. A payload other than text or bytes is stored as JSON."""
        request = self._request("enqueue", payload_base64=wire.payload(payload), delay=wire.duration(delay))
        return str((await self._transport.send(request.once(idempotency_key))).json()["id"])

    async def counts(self) -> QueueCounts:
        """Counts the jobs. This reads all that are not ready, so do not call it for each job."""
        counts = (await self._transport.send(Request("GET", self._path))).json()
        return QueueCounts(counts["ready"], counts["delayed"], counts["in_flight"], counts["dead"])

    async def claim(
        self, *, wait: Duration = 0, visibility_timeout: Duration = 30, max_deliveries: int = 10
    ) -> "AsyncJob | None":
        """Hides the next job from other workers and returns it, or returns None after `wait`."""
        parts = math.ceil(wire.seconds(wait) / MAX_WAIT) or 1
        for _ in range(parts):
            if jobs := await self._claim(wait / parts, visibility_timeout, max_deliveries, lambda: True, None):
                return jobs[0]
        return None

    async def work(
        self,
        handler: "Callable[[AsyncJob], object]",
        *,
        concurrency: int = 1,
        batch: int | None = None,
        visibility_timeout: Duration = 30,
        max_deliveries: int = 10,
        stop: runtime.Event | None = None,
    ) -> None:
        """Calls a handler for each job, in `concurrency` threads or tasks, and extends the job while it runs.

        If the handler returns, the job is acknowledged. If it raises, the error is logged, and the job is delivered
        again after a delay that doubles each time, until it becomes a dead letter after `max_deliveries`.
        With `batch`, each thread or task claims up to so many jobs, handles them in turn, and then acknowledges them.

        The worker waits through outages, and raises other errors of its claims. After `stop` is set or a
        KeyboardInterrupt, it lets the handlers finish. Cancelling its task cancels them, and gives their jobs back.
        """
        visibility = wire.seconds(visibility_timeout)
        if concurrency < 1 or visibility == 0:
            raise ValueError("concurrency and visibility_timeout must be positive")
        runtime.check_callback(handler)
        await _AsyncWorker(self, handler, visibility, max_deliveries, batch, stop or runtime.Event()).run(concurrency)

    async def _claim(
        self, wait: Duration, visibility: Duration, max_deliveries: int, wanted: Callable[[], bool], batch: int | None
    ) -> "list[AsyncJob]":
        times = {"wait": wire.duration(wait), "visibility_timeout": wire.duration(visibility)}
        request = self._request("claim", max_deliveries=max_deliveries, **times, **wire.present(batch=batch))
        request.wait, request.wanted = wire.seconds(wait), wanted
        try:
            if found := (await self._transport.send(request.once())).json():
                return [
                    AsyncJob(self, job["id"], wire.bytes_in(job, "payload") or b"", job["deliveries"], job["receipt"])
                    for job in found.get("jobs", [found])
                ]
        except LocusError as error:  # The job of an attempt whose response was lost passes to another worker.
            if error.code not in ("not_owner", "request_id_expired"):
                raise
        return []

    def _request(self, verb: str, **fields: object) -> Request:
        return Request("POST", f"{self._path}/{verb}", body=wire.dumps(fields), urgent=verb == "extend")


@dataclass(eq=False)
class AsyncJob:
    """One delivery of a job. Once the job has passed to another worker, its requests raise NotOwnerError.

    Attributes:
        deliveries: The number of this delivery, from 1.
        lost: An event that the worker sets when it can no longer extend the job.
    """

    queue: AsyncQueue = field(repr=False)
    id: str
    payload: bytes
    deliveries: int
    receipt: str = field(repr=False)
    lost: runtime.Event = field(default_factory=runtime.Event, init=False, repr=False)
    _settled: bool = field(default=False, init=False, repr=False)

    @property
    def text(self) -> str:
        """The payload, decoded as UTF-8."""
        return self.payload.decode()

    def json(self) -> Any:
        """Returns the payload, decoded as JSON."""
        return wire.loads(self.payload)

    async def ack(self) -> None:
        """Deletes the job."""
        await self._settle("ack")

    async def release(self, *, delay: Duration = 0, reason: str = "") -> None:
        """Gives the job back, to be delivered again after `delay`. A dead letter shows its last reason."""
        await self._settle("release", delay=wire.duration(delay), reason=reason)

    async def extend(self, visibility_timeout: Duration) -> None:
        """Hides the job from other workers for this long from now."""
        timeout = wire.duration(visibility_timeout)
        request = self.queue._request("extend", receipt=self.receipt, visibility_timeout=timeout)
        await self.queue._transport.send(request.once())

    async def _settle(self, verb: str, **fields: object) -> None:
        await self.queue._transport.send(self.queue._request(verb, receipt=self.receipt, **fields).once())
        self._settled = True


@dataclass
class _AsyncWorker:
    queue: AsyncQueue
    handler: Callable[[AsyncJob], object]
    visibility: float
    max_deliveries: int
    batch: int | None
    stop: runtime.Event

    def __post_init__(self) -> None:
        self._failure: BaseException | None = None  # The first one ends all loops.
        self._polling = runtime.Lock()  # Only one loop waits at the node for an empty queue.

    async def run(self, concurrency: int) -> None:
        loops: list[runtime.Task] = []
        try:
            loops.extend(runtime.Task(self._loop) for _ in range(concurrency))
            for loop in loops:
                await loop.join()
        except BaseException as interruption:
            self._failure = interruption
            for loop in loops:
                loop.cancel()
            for loop in loops:
                await runtime.clean_up(loop.join)
        if self._failure:
            raise self._failure

    async def _loop(self) -> None:
        try:
            while claimed := await self._next_job():
                await self._handle(*claimed)
        except BaseException as error:
            self._failure = self._failure or error

    def _running(self) -> bool:
        return not (self._failure or self.stop.is_set() or self.queue._transport.pool.closed.is_set())

    async def _next_job(self) -> tuple[list[AsyncJob], float] | None:
        claimed = await self._claim(0) if self._running() else None
        if claimed is None:
            async with self._polling:
                while claimed is None and self._running():
                    claimed = await self._claim(_POLL)
        return claimed

    async def _claim(self, wait: float) -> tuple[list[AsyncJob], float] | None:
        """Returns jobs, and the earliest time at which their visibility timeout can have started."""
        try:
            began = now()
            jobs = await self.queue._claim(wait, self.visibility, self.max_deliveries, self._running, self.batch)
            if not jobs:
                return None
            if now() > began + self.visibility / 3:  # An attempt whose response was lost may have started the timeout.
                began = (await self.queue._transport.send(self._extension(jobs))).sent
            return jobs, began
        except LocusError as error:
            if is_temporary(error) or error.code in ("disk_full", "result_not_kept"):
                logger.warning("cannot claim a job of the queue %r: %s", self.queue.name, error)
                await runtime.wait(self.stop, 1)
            elif error.code not in ("closed", "not_owner"):
                raise
            return None

    def _receipts(self, jobs: list[AsyncJob]) -> dict[str, object]:
        return {"receipts": [job.receipt for job in jobs]} if len(jobs) > 1 else {"receipt": jobs[0].receipt}

    def _extension(self, jobs: list[AsyncJob]) -> Request:
        return self.queue._request("extend", visibility_timeout=wire.duration(self.visibility), **self._receipts(jobs))

    async def _handle(self, jobs: list[AsyncJob], since: float) -> None:
        waiting, done, lost = iter(jobs), [], jobs[0].lost
        renewal = AsyncRenewal(self.queue._transport, self._extension(jobs), since, self.visibility, lost)
        try:
            async with aclosing(renewal):
                for job in waiting:
                    job.lost = lost
                    if await self._succeeds(job):
                        done.append(job)
        finally:
            await self._finish(done, "ack")
            for job in waiting:
                await self._finish([job], "release", uncounted=True)

    async def _succeeds(self, job: AsyncJob) -> bool:
        """Runs the handler, and releases the job if it fails."""
        try:
            await runtime.resolve(self.handler(job))
            return True
        except Exception as error:
            logger.exception("the handler of job %s in the queue %r has failed", job.id, self.queue.name)
            if isinstance(error, LocusError) and error.code == "disk_full":  # It could make all jobs dead letters.
                await self._finish([job], "release", uncounted=True)
                await runtime.wait(self.stop, 1)
                return False
            delay = wire.duration(2 ** min(job.deliveries - 1, 12))
            await self._finish([job], "release", delay=delay, reason=repr(error)[:_MAX_REASON])
            return False
        except BaseException:  # The delivery counts only if the handler itself has ended the worker.
            await self._finish([job], "release", uncounted=self._failure is not None)
            raise

    async def _finish(self, jobs: list[AsyncJob], verb: str, **fields: object) -> None:
        try:
            if jobs := [job for job in jobs if not job._settled]:
                await self.queue._transport.send(self.queue._request(verb, **self._receipts(jobs), **fields).once())
        except LocusError as error:
            logger.warning("cannot %s job %s, which may be delivered again: %s", verb, jobs[0].id, error)
