"""Keyspaces, and the parts that they share with tables and transactions."""

import json
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from types import EllipsisType
from typing import Any, Literal, TypedDict, Unpack

from .. import _wire as wire
from .._config import header_text
from .._json import frozen, is_null
from .._models import Entry, entry_of, expiry_of
from .._query import Query, QueryResult, body_of, result_of
from .._retry import Request
from .._wire import Duration, Key, Time, Value
from ..errors import LocusError
from ..tuples import Element
from .transport import AsyncStream, AsyncTransport
from .watch import AsyncWatch

_MAX_KEYS = 10_000  # of one multi-get
_MAX_VALUE = 512 << 10  # bytes


class KeyspaceOptions(TypedDict, total=False):
    partition: Literal["range", "hash"]
    group_delim: str
    group_depth: int
    group_len: int
    group_elements: int
    split_into: int
    replicas: int
    regions: list[str]
    zones: list[str]
    lease_region: str
    lease_zone: str
    strict: bool
    merge: Literal["off", "on", "all"]
    quota: int


class PutOptions(TypedDict, total=False):
    ttl: Duration | None
    if_absent: bool
    if_timestamp: str | None
    idempotency_key: str | None


class AsyncSource:
    """A keyspace, a table, or one partition of either."""

    def __init__(self, transport: AsyncTransport, name: str, partition: str | None = None) -> None:
        self.name = name
        self._transport = transport
        self._scope = wire.present(partition=partition)

    def partition(self, value: Element) -> "AsyncSource":
        """Returns one partition, for queries and watches. Unlike their optional argument, the value cannot be None."""
        if is_null(value) or not wire.text(value):
            raise ValueError("a partition must not be None or empty")
        return AsyncSource(self._transport, self.name, wire.text(value))

    async def query(self, **query: Unpack[Query]) -> QueryResult:
        """Runs a query on the nodes, such as `query(group_by="city", aggregates="sum(total)")`."""
        body = wire.dumps(body_of(query) | self._scope)
        request = Request("POST", wire.path("query", self.name), body=body, slow=True)
        return result_of((await self._transport.send(request)).json())

    def watch(
        self,
        *,
        key: Key | None = None,
        prefix: Key | None = None,
        start: Key | None = None,
        end: Key | None = None,
        partition: Element = None,
        where: str | None = None,
        params: Mapping[str, object] | None = None,
        existing: bool = False,
        since: Time | None = None,
        position: str | None = None,
        previous: bool = False,
        expiries: bool | None = None,
        resolved: Duration | None = None,
    ) -> AsyncWatch:
        """Watches the changes of a key, a prefix, a span, a table's partition, or everything.

        Args:
            where: An expression that records must match.
            params: The value of each $name in `where`.
            existing: Begin with a put for each existing record.
            since: Begin with the changes after this time.
            position: Continue where an earlier watch with the same arguments was.
            previous: Report the replaced or deleted value.
            expiries: Report the removal of an expired record as a delete. The default is True, or that of `position`.
            resolved: The interval of events which say that all changes up to their timestamp have been reported.
        """
        query = wire.keys(key=key, prefix=prefix, start=start, end=end) | {"params": frozen(params)}
        query |= {"partition": partition, "where": where, "existing": existing, "from": since} | self._scope
        query |= {"previous": previous, "expiries": expiries, "resolved": wire.duration(resolved)}
        return AsyncWatch(self._transport, Request("GET", wire.path("watch", self.name), query), position)


class AsyncReader(ABC):
    """Reads the value of a key in several forms."""

    @abstractmethod
    async def get_entry(self, key: Key) -> Entry | None: ...

    async def get(self, key: Key) -> bytes | None:
        """Returns the value of a key, or None if the key does not exist."""
        entry = await self.get_entry(key)
        return entry.value if entry else None

    async def get_text(self, key: Key) -> str | None:
        """Returns the value decoded as UTF-8, or None if the key does not exist."""
        entry = await self.get_entry(key)
        return entry.text if entry else None

    async def get_json(self, key: Key, default: object = None) -> Any:
        """Returns the value decoded as JSON, or `default` if the key does not exist."""
        entry = await self.get_entry(key)
        return entry.json() if entry else default


class AsyncKeyspace(AsyncSource, AsyncReader):
    """An ordered map from keys (text, bytes or tuples) to values (text or bytes)."""

    async def create(
        self, *, exist_ok: bool = False, split_at: Sequence[Key] = (), **options: Unpack[KeyspaceOptions]
    ) -> None:
        """Creates the keyspace with the options of `locus keyspace create`, or raises DuplicateError."""
        splits = wire.key_list(split_at) or None
        try:
            await self._transport.define("PUT", wire.path("keyspaces", self.name), split_at_base64=splits, **options)
        except LocusError as error:
            if not (exist_ok and error.code == "keyspace_exists"):
                raise

    async def drop(self) -> None:
        """Drops the keyspace and all its data."""
        await self._transport.define("DELETE", wire.path("keyspaces", self.name))

    async def get_entry(self, key: Key, *, at: Time | None = None) -> Entry | None:
        """Returns a value with its timestamp and expiry, or None. With `at`, it reads as of an earlier time."""
        try:
            reply = await self._transport.send(self._request("GET", key_base64=wire.key(key), at=at))
        except LocusError as error:
            if error.code == "key_not_found":
                return None
            raise
        return Entry(wire.key(key), reply.body, reply.timestamp(), expiry_of(reply.headers.get("Locus-Expires")))

    async def get_many(self, keys: Iterable[Key], *, at: Time | None = None) -> list[Entry | None]:
        """Reads keys linearizably, and returns an entry or None for each."""
        wanted, records = wire.key_list(keys), []
        for i in range(0, len(wanted), _MAX_KEYS):
            body = wire.dumps(wire.present(keys_base64=wanted[i : i + _MAX_KEYS], at=at))
            answer = (await self._transport.send(Request("POST", wire.path("get", self.name), body=body))).json()
            at = answer["timestamp"]
            records += answer["records"]
        return [entry_of(record) if record else None for record in records]

    async def scan(
        self,
        *,
        prefix: Key | EllipsisType = ...,
        start: Key | EllipsisType = ...,
        end: Key | EllipsisType = ...,
        limit: int | None = None,
        reverse: bool = False,
        at: Time | None = None,
    ) -> AsyncIterator[Entry]:
        """Yields the entries with a prefix, or from `start` up to but excluding `end`, as they arrive.

        All are read at one timestamp, even if the scan has to continue on another node.
        """
        span = wire.span(prefix=prefix, start=start, end=end)
        request = self._request("GET", limit=limit, reverse=reverse, at=at, **span)
        stream, params = AsyncStream(self._transport, request), request.params
        try:
            while params["limit"] != 0 and (line := await stream.read_line()):
                entry = entry_of(json.loads(line))
                params["at"] = stream.snapshot
                stream.resumable = stream.snapshot is not None
                params["before_base64" if reverse else "after_base64"] = entry.key
                if limit:
                    params["limit"] -= 1
                yield entry
            await stream.finish()
        finally:
            await stream.disconnect()

    async def put(
        self,
        key: Key,
        value: Value,
        *,
        ttl: Duration | None = None,
        if_absent: bool = False,
        if_timestamp: str | None = None,
        idempotency_key: str | None = None,
    ) -> str:
        """Stores a value, which expires after `ttl`, and returns the timestamp of the write.

        Raises ConditionFailedError if the key exists despite `if_absent`, or was not last written at `if_timestamp`.
        """
        request = self._request("PUT", if_timestamp, key_base64=wire.key(key), ttl=wire.duration(ttl))
        request.body, request.max_body = wire.value(value), _MAX_VALUE
        if if_absent:
            request.headers["If-None-Match"] = "*"
        return (await self._transport.send(request.once(idempotency_key))).timestamp()

    async def put_json(self, key: Key, value: object, **options: Unpack[PutOptions]) -> str:
        """Like `put`, but stores the value as JSON."""
        return await self.put(key, wire.dumps(value), **options)

    async def delete(self, key: Key, *, if_timestamp: str | None = None, idempotency_key: str | None = None) -> None:
        """Deletes a key, which need not exist unless `if_timestamp` is given."""
        request = self._request("DELETE", if_timestamp, key_base64=wire.key(key))
        await self._transport.send(request.once(idempotency_key))

    async def add(self, key: Key, by: int = 1, *, idempotency_key: str | None = None) -> None:
        """Adds to a decimal integer. A missing key counts as 0."""
        operation = {"op": "add", "keyspace": self.name, "key_base64": wire.key(key), "by": by}
        request = Request("POST", wire.path("txn"), body=wire.dumps({"then": [operation]}))
        await self._transport.send(request.once(idempotency_key))

    def _request(self, method: str, if_timestamp: str | None = None, /, **params: object) -> Request:
        headers = {} if if_timestamp is None else {"If-Match": f'"{header_text("if_timestamp", if_timestamp)}"'}
        return Request(method, wire.path("kv", self.name), params, headers=headers)
