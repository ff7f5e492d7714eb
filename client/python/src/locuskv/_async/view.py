"""Reads of one snapshot. Nodes keep no state for it: the first request returns a timestamp, which later ones pass."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from types import EllipsisType
from typing import Any, overload

from .. import _tasks as runtime
from .. import _wire as wire
from .._models import Entry, entry_of
from .._retry import Request
from .._wire import Fields, Key, Time
from .keyspace import AsyncReader
from .table import AsyncReadRecords, R
from .transport import AsyncTransport


class AsyncView:
    """The argument of the callback of `db.view`. It is safe for concurrent use."""

    def __init__(self, transport: AsyncTransport, at: Time | None) -> None:
        self._transport = transport
        self._at = at
        self._begun = False
        self._beginning = runtime.Lock()  # Later reads wait here until the first read has returned the timestamp.

    def keyspace(self, name: str = "default") -> "AsyncReadKeyspace":
        """Returns a keyspace as of the snapshot."""
        return AsyncReadKeyspace(self._read, name)

    @overload
    def table(self, name: str) -> AsyncReadRecords[dict[str, Any]]: ...
    @overload
    def table(self, name: str, record_type: type[R]) -> AsyncReadRecords[R]: ...
    def table(self, name: str, record_type: object = None) -> AsyncReadRecords[Any]:
        """Returns a table as of the snapshot."""
        return _AsyncViewTable(self, name)

    async def _read(self, *reads: Fields) -> Any:
        async with self._beginning:
            if not self._begun:
                return await self._send(reads)
        return await self._send(reads)

    async def _send(self, reads: tuple[Fields, ...]) -> Any:
        request = Request("POST", wire.path("view"), body=wire.dumps(wire.present(at=self._at, reads=reads)))
        answer = (await self._transport.send(request)).json()
        self._at = answer["timestamp"]
        self._begun = True
        return answer["results"]


class AsyncReadKeyspace(AsyncReader):
    """The reading methods of a keyspace in `db.view` or a transaction."""

    def __init__(self, read: Callable[..., runtime.Returned[Any]], name: str) -> None:
        self.name = name
        self._read = read

    async def get_entry(self, key: Key) -> Entry | None:
        """Returns a value with its timestamp and expiry, or None."""
        return (await self.get_many([key]))[0]

    async def get_many(self, keys: Iterable[Key]) -> list[Entry | None]:
        """Returns an entry or None for each key, in one round trip."""
        records = await self._read(*(self._operation("get", key) for key in wire.key_list(keys)))
        return [entry_of(record) if record else None for record in records]

    async def scan(
        self,
        *,
        prefix: Key | EllipsisType = ...,
        start: Key | EllipsisType = ...,
        end: Key | EllipsisType = ...,
        limit: int = 2**31 - 1,
        reverse: bool = False,
    ) -> list[Entry]:
        """Returns the entries with a prefix, or from `start` up to but excluding `end`."""
        span = wire.span(prefix=prefix, start=start, end=end)
        [found] = await self._read({"op": "scan", "keyspace": self.name, "limit": limit, "reverse": reverse} | span)
        return [entry_of(record) for record in found["records"]]

    def _operation(self, op: str, key: Key, **fields: object) -> Fields:
        return wire.present(op=op, keyspace=self.name, key_base64=wire.key(key), **fields)


@dataclass
class _AsyncViewTable(AsyncReadRecords[Any]):
    view: AsyncView
    name: str

    async def _run(self, verb: str, idempotency_key: str | None, arguments: list[Fields]) -> Any:
        return await self.view._read(*({"op": f"table.{verb}", "table": self.name} | fields for fields in arguments))
