"""The plain data that the sync and async clients take and return."""

from collections.abc import Sequence
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime
from typing import Any, Generic, Literal, TypeVar

from . import _wire as wire
from . import tuples

R = TypeVar("R")


@dataclass(frozen=True, slots=True)
class Entry:
    """A key with its value and the timestamp of its write. Timestamps sort in the order of time."""

    key: bytes
    value: bytes
    timestamp: str
    expires: datetime | None

    @property
    def key_tuple(self) -> tuple[Any, ...]:
        """The key, decoded as a tuple."""
        return tuples.unpack(self.key)

    @property
    def text(self) -> str:
        """The value, decoded as UTF-8."""
        return self.value.decode()

    def json(self) -> Any:
        """Returns the value, decoded as JSON."""
        return wire.loads(self.value)


@dataclass(frozen=True, slots=True)
class Change(Entry):
    """An event of a watch. Only a put has a value, and a resolved event has only a timestamp."""

    kind: Literal["put", "delete", "resolved"]
    previous: bytes | None
    position: str = field(repr=False)


@dataclass(frozen=True)
class Index:
    """A secondary index on fields such as "email:string". A sparse one leaves out records that lack a field.

    A field such as "tags[]:string" indexes each element of an array, which `equal` then selects by.
    """

    name: str
    fields: str | Sequence[str]
    _: KW_ONLY
    unique: bool = False
    sparse: bool = False


@dataclass(frozen=True)
class Page(Generic[R]):
    """Some records of a table, and the cursor of the next page if there is one."""

    records: list[R]
    next: str | None


@dataclass(frozen=True)
class QueueCounts:
    """The number of a queue's jobs in each state."""

    ready: int
    delayed: int
    in_flight: int
    dead: int


def expiry_of(text: str | None) -> datetime | None:
    return datetime.fromisoformat(text) if text else None


def entry_of(fields: wire.Fields) -> Entry:
    key, value = wire.bytes_in(fields, "key") or b"", wire.bytes_in(fields, "value") or b""
    return Entry(key, value, fields.get("timestamp", ""), expiry_of(fields.get("expires")))


def change_of(fields: wire.Fields, position: str) -> Change:
    e = entry_of(fields)
    return Change(e.key, e.value, e.timestamp, e.expires, fields["kind"], wire.bytes_in(fields, "previous"), position)
