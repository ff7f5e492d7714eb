"""The exceptions of the client. A wrong argument that is noticed before a request raises TypeError or ValueError."""

from collections.abc import Mapping
from typing import Any, Literal

Outcome = Literal["not_applied", "applied", "unknown"]


class LocusError(Exception):
    """An operation has failed.

    Attributes:
        code: An error code of the HTTP API, or "tls" or "closed". Unlike the message, it is stable.
        outcome: Whether this call's write took effect. It is "unknown" only in an OutcomeUnknownError.
        idempotency_key: The key under which the write was sent. An automatic one may expire a minute after the timeout.
        status: The HTTP status, if a response has arrived.
        details: All fields of the node's error, such as the "index" of a duplicate.
    """

    outcome: Outcome = "not_applied"

    def __init__(
        self, message: str, code: str = "internal", status: int | None = None, details: Mapping[str, Any] | None = None
    ) -> None:
        super().__init__(message)
        self.code = code
        self.status = status
        self.details = details or {}
        self.idempotency_key: str | None = None


class OutcomeUnknownError(LocusError):
    """The write may have taken effect, or may still do so. Repeat it with `idempotency_key` to find out."""

    outcome = "unknown"


class ResultNotKeptError(LocusError):
    """The write took effect, but its response was lost and is too large to be repeated."""

    outcome = "applied"


class UnavailableError(LocusError):
    """No node has served the request in time."""


class InvalidRequestError(LocusError):
    """The request is malformed or too large."""


class AuthError(LocusError):
    """A token or certificate is not valid, or the user lacks a permission."""


class NotFoundError(LocusError):
    """A keyspace, table, queue or function does not exist, or the record of an update."""


class DuplicateError(LocusError):
    """A primary key, a unique value or the name of a keyspace is taken."""


class ConditionFailedError(LocusError):
    """The condition of a put or delete does not hold."""


class ConflictError(LocusError):
    """Other writers kept changing what a transaction had read."""


class LockedError(LocusError):
    """Somebody else holds the lock."""


class NotOwnerError(LocusError):
    """The caller no longer holds the lock or the job."""


class FunctionError(LocusError):
    """A function has failed or reached a limit."""

    @property
    def function_code(self) -> int:
        """The code that the function gave its error, or 0."""
        return int(self.details.get("function_code", 0))

    @property
    def data(self) -> Any:
        """The value that the function attached to its error, or None."""
        return self.details.get("data")

    @property
    def log(self) -> str:
        """What the function has logged."""
        return str(self.details.get("log", ""))


_CODES: dict[type[LocusError], tuple[str, ...]] = {
    ResultNotKeptError: ("result_not_kept",),
    UnavailableError: ("unavailable", "timeout", "body_timeout", "overloaded", "stopping", "rate_limited"),
    InvalidRequestError: ("invalid", "too_large", "idempotency_key_reused", "definition_mismatch"),
    AuthError: ("tls", "unauthenticated", "permission_denied", "certificate_required"),
    NotFoundError: tuple(f"{what}_not_found" for what in ("keyspace", "table", "record", "queue", "function")),
    DuplicateError: ("duplicate", "keyspace_exists"),
    ConditionFailedError: ("condition_failed",),
    ConflictError: ("conflict", "stale_read"),
    LockedError: ("locked",),
    NotOwnerError: ("not_owner", "lock_not_held"),
    FunctionError: ("function_failed", "function_stopped", "not_one_group"),
}
_CLASSES = {code: cls for cls, codes in _CODES.items() for code in codes}


def from_json(fields: Mapping[str, Any], status: int | None = None) -> LocusError:
    """Returns the exception for an error object of the HTTP API."""
    message = fields["message"].removeprefix(f"{fields.get('operation')}: ")  # a position that the caller never sees
    return _CLASSES.get(fields["code"], LocusError)(message, fields["code"], status, fields)
