"""The rules for repeating a request, and for the outcome of a write. This module performs no I/O."""

import math
import random
import ssl
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from email.utils import parsedate_to_datetime
from typing import NamedTuple, NoReturn, Self
from uuid import uuid4

import httpx

from . import errors
from ._config import header_text
from ._hints import Hints, Home
from ._json import loads
from ._wire import Fields
from .errors import AuthError, LocusError, OutcomeUnknownError, UnavailableError

# A node keeps these errors under the idempotency key, so they are the answer to every copy of the request.
_KEPT = {"condition_failed", "function_failed", "duplicate", "record_not_found", "stale_read", "result_not_kept"}
_KEPT |= {"not_one_group", "not_owner", "lock_not_held", "locked"}
_UNCERTAIN = {"outcome_unknown", "internal", "request_id_expired"}
_TEMPORARY_STATUSES = {408, 429, 500, 502, 503, 504, 520}
# The most seconds that a request asks a node to wait. Proxies commonly end a silent request after 30 or 60.
MAX_WAIT = 25
_MINUTE = 60


def now() -> float:
    """Returns monotonic seconds. On Linux they include a suspension of the machine, during which leases expire."""
    return time.clock_gettime(time.CLOCK_BOOTTIME) if hasattr(time, "CLOCK_BOOTTIME") else time.monotonic()


def _since(monotonic: float, wall: float) -> float:
    """Returns the most seconds that may have passed since a moment, which is given by both local clocks."""
    # The monotonic clock may stand still while the machine is suspended, and the wall clock may jump.
    return max(now() - monotonic, abs(time.time() - wall))


def backoff(failures: int) -> float:
    """Returns a random pause, whose limit doubles with each failure from 20 ms to about a second."""
    return random.uniform(0, 0.01 * 2 ** min(failures, 7))


def is_temporary(error: LocusError) -> bool:
    return error.status in _TEMPORARY_STATUSES or error.code in ("unavailable", "timeout", "conflict")


@dataclass(slots=True)
class Request:
    method: str
    path: str
    params: Fields = field(default_factory=dict)
    body: bytes | None = None
    headers: dict[str, str] = field(default_factory=dict)
    wait: float = 0  # the seconds to wait for a job or a lock, of which the body asks for at most MAX_WAIT
    max_body: int = 16 << 20  # the bytes that a node accepts
    slow: bool = False  # The work has no bound, so silence is no sign of a failed node.
    urgent: bool = False  # A renewal must not wait for other requests.
    wanted: Callable[[], bool] = lambda: True  # whether another attempt is still of use
    needs_key: bool = False  # It gets an automatic idempotency key when it is sent.
    home: Home = ()  # The first attempt goes to its leaseholder.

    def once(self, key: str | None = None) -> Self:
        """Marks the request as a write, which takes effect once however often it is sent."""
        self.needs_key = key is None
        if key is not None:
            self.headers["Idempotency-Key"] = header_text("idempotency_key", key)
        return self


class AutomaticKeys:
    """Makes idempotency keys that name the time until which the nodes keep their outcomes, and then refuse them.

    That time is by the nodes' clock, so the local clocks only measure the age of the last Date header.
    """

    def __init__(self) -> None:
        self._seen = (0.0, -math.inf, 0.0)  # one moment by the nodes', the monotonic and the wall clock
        self._learn_after = -math.inf

    def next(self, duration: float) -> str:
        """Returns the key of a call that may last so many seconds. In doubt it names no time, and lasts an hour."""
        date, monotonic, wall = self._seen
        age = _since(monotonic, wall)
        if age > _MINUTE or duration > 45 * _MINUTE:
            return str(uuid4())
        return f"locus-until-{math.ceil(1000 * (date + age + duration + _MINUTE))}-{uuid4()}"

    def learn(self, headers: httpx.Headers, sent: float) -> None:
        """Reads the time of a response, at most once a second."""
        if sent >= self._learn_after:
            self._learn_after = sent + 1
            with suppress(KeyError, ValueError, OverflowError):
                self._seen = parsedate_to_datetime(headers["Date"]).timestamp(), sent, time.time()

    def distrust(self) -> None:
        """Names no times for a while, after a key was refused. The dates may be those of a proxy with a wrong clock."""
        self._seen, self._learn_after = (0, -math.inf, 0), now() + _MINUTE


@dataclass(frozen=True)
class Timeouts:
    total: float
    attempt: float
    watch_idle: float

    def __post_init__(self) -> None:
        if min(self.total, self.attempt, self.watch_idle) <= 0:
            raise ValueError("a timeout must be positive")


class Limits(NamedTuple):
    """The seconds of silence that one attempt allows."""

    node: float  # for accepting a request, or answering a health check
    response: float


@dataclass(eq=False)
class Failure(Exception):
    """The failure of one attempt."""

    error: LocusError
    uncertain: bool = False  # The attempt may have taken effect.
    retry_after: float = 0

    @classmethod
    def of_response(cls, url: str, response: httpx.Response, body: bytes) -> Self:
        status, header = response.status_code, response.headers.get("Retry-After", "")
        retry_after = int(header) if header.isdecimal() else 0
        try:
            error = errors.from_json(loads(body), status)
        except (ValueError, KeyError, TypeError, AttributeError):  # A proxy may have passed the request on.
            code = "unavailable" if status in _TEMPORARY_STATUSES else "invalid"
            message = f"{url} answered with status {status}: {body[:200].decode(errors='replace').strip()}"
            return cls(errors.from_json({"code": code, "message": message}, status), status >= 500, retry_after)
        return cls(error, error.code in _UNCERTAIN, retry_after)

    @classmethod
    def of_connection(cls, url: str, cause: Exception) -> Self:
        sent = not isinstance(cause, httpx.ConnectError | httpx.ConnectTimeout)
        if isinstance(cause, httpx.TimeoutException):
            return cls(UnavailableError(f"{url} did not answer in time", "timeout"), sent)
        root: BaseException = cause
        while not isinstance(root, OSError | httpx.ProtocolError) and (inner := root.__cause__ or root.__context__):
            root = inner
        if type(root) in (ssl.SSLError, ssl.SSLCertVerificationError):  # The other subclasses are broken connections.
            # With TLS 1.3, a client learns that its certificate is refused only after it has sent the request.
            refused = any(word in (getattr(root, "reason", None) or "") for word in ("CERTIFICATE", "UNKNOWN_CA"))
            if refused or not sent:
                return cls(AuthError(f"the TLS handshake with {url} failed: {root}", "tls"))
        return cls(UnavailableError(f"the connection to {url} failed: {str(cause) or root!r}", "unavailable"), sent)


class Nodes:
    """Chooses the node whose last failure is the oldest, so a client stays with a node for as long as that works."""

    def __init__(self, urls: list[str]) -> None:
        self.failed_at = dict.fromkeys(random.sample(urls, len(urls)), -math.inf)
        self.keys = AutomaticKeys()
        self.hints = Hints(urls)
        self.record_refused_until = -math.inf  # Until then, tables read a record by a transaction.

    def best(self) -> str:
        return min(self.failed_at, key=self.failed_at.__getitem__)


class Attempts:
    """The attempts at one request."""

    def __init__(self, request: Request, nodes: Nodes, timeouts: Timeouts) -> None:
        self.deadline = now() + timeouts.total
        self._created = now(), time.time()
        self._began = now()  # of the last attempt
        self._wait_left = request.wait
        self._request = request
        self._nodes = nodes
        self._limit = timeouts.attempt
        # A watch has no deadline, and must still leave a silent node after a long outage.
        self._max_limit = timeouts.total if timeouts.total < math.inf else timeouts.watch_idle
        self._failures = 0
        self._uncertain = False
        if request.needs_key:
            request.headers["Idempotency-Key"] = nodes.keys.next(timeouts.total + request.wait)
        # A node refuses such a body without reading it, and asyncio loses that response when the connection breaks.
        if len(request.body or b"") > request.max_body:
            message = f"the body is longer than the limit of {request.max_body} bytes"
            self.give_up(errors.from_json({"code": "too_large", "message": message}, 413))

    def begin(self) -> Limits:
        self._began = now()
        left = max(self.deadline - self._began, 0.001)
        node = min(self._limit, left)
        if self._replace_after() > 0:  # The health checks must be able to find a frozen node before that.
            return Limits(min(node, MAX_WAIT / 5), self._replace_after())
        return Limits(node, left if self._request.slow else node + min(self._request.wait, MAX_WAIT))

    def pause_after(self, url: str, failure: Failure) -> float:
        """Returns the seconds until the next attempt, or raises the request's error if there is to be none."""
        error = failure.error
        expires = self._request.needs_key and self._request.headers["Idempotency-Key"].startswith("locus-until-")
        if error.code == "request_id_expired" and expires and not self._uncertain:
            self._nodes.keys.distrust()
            # A proxy may have sent this attempt twice, and the first copy may have taken effect before the key expired.
            if error.details.get("expired_ms", 0) <= 1000 * _since(*self._created):
                self._uncertain = True
                self.give_up(error)
            # The key had expired before the call began, so the nodes refuse every copy. The write can begin again.
            self._request.headers["Idempotency-Key"] = str(uuid4())
            if now() >= self.deadline:
                self.give_up(UnavailableError("the write did not reach a node in time", "timeout"))
            return 0
        self._uncertain |= failure.uncertain
        waited = min(now() - self._began, self._wait_left)  # The requested wait does not count towards the timeout.
        replaced = error.code == "timeout" and failure.uncertain and 0 < self._replace_after() <= waited
        self._wait_left -= waited
        self.deadline += waited
        if replaced:
            return 0
        self._failures += 1
        tried_all = self._failures % len(self._nodes.failed_at) == 0
        if not (is_temporary(error) or (error.code == "tls" and not tried_all)):
            self.give_up(error)
        node_failed = error.status not in (409, 429)  # Any node would report a conflict or the user's rate limit.
        if node_failed:
            self._nodes.failed_at[url] = now()
            self._nodes.hints.stores[url] = None  # No hint leads there until it has answered again.
        if error.code == "timeout":  # The request may just need more time.
            self._limit = min(self._limit * 2, self._max_limit)
        pause = 0 if node_failed and not tried_all else failure.retry_after + backoff(self._failures)
        if now() + pause >= self.deadline or not self._request.wanted():
            self.give_up(error)
        return pause

    def give_up(self, error: LocusError) -> NoReturn:
        """Raises an error with its outcome. After an uncertain attempt, only a kept response settles the outcome."""
        key = self._request.headers.get("Idempotency-Key")
        if key and self._uncertain and error.code not in _KEPT:
            message = f"the write may have taken effect: {error}"
            error = OutcomeUnknownError(message, error.code, error.status, error.details)
        error.idempotency_key = key
        raise error from None

    def _replace_after(self) -> float:
        """Returns the seconds after which an attempt is replaced by one with the same key, if they are positive.

        A waiter loses its place in a lock's queue when the node ends its wait, so only the last attempt gets that far.
        """
        return min(0.8 * MAX_WAIT, self._wait_left - MAX_WAIT)
