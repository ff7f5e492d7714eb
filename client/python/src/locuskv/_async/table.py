"""Tables. Their records have the same methods inside and outside a transaction."""

import warnings
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from typing import Any, Generic, Literal, TypedDict, TypeVar, Unpack, cast

from .. import _wire as wire
from .._hints import home_of
from .._json import is_null
from .._models import Index, Page
from .._retry import Request, is_temporary, now
from .._wire import Duration, Fields
from ..errors import LocusError
from ..tuples import Element
from .keyspace import AsyncSource

R = TypeVar("R", bound=Mapping[str, Any])
Values = Element | Sequence[Element]
"""The values of the fields of a key or an index. A single value needs no tuple."""

_SCAN_PAGE = 500  # records
_MAX_URL = 2000  # bytes in the path and query that read a record; some proxies refuse a query of more than 2,048


class Bounds(TypedDict, total=False):
    index: str | None
    equal: Values
    start: Element
    after: Element
    through: Element
    before: Element


class Selection(Bounds, total=False):
    reverse: bool
    offset: int  # the number of records to skip, which takes time for each


class AsyncReadRecords(ABC, Generic[R]):
    """The reading methods of a table, also in `db.view` or a transaction."""

    async def get(self, key: Values, *, index: str | None = None) -> R | None:
        """Returns the record with a primary key, or with these values in a unique index, or None."""
        return cast(R | None, await self._one("get", None, key=_values(key), index=index))

    async def get_many(self, keys: Iterable[Values], *, index: str | None = None) -> list[R | None]:
        """Like `get` for several keys at one timestamp, in one round trip. The result has an element for each key."""
        if isinstance(keys, str | bytes):
            raise TypeError("expected a list of keys, not a single key")
        return list(await self._one("get_many", None, keys=[_values(key) for key in keys], index=index))

    async def count(self, *, limit: int | None = None, **bounds: Unpack[Bounds]) -> int:
        """Counts the records that `scan` yields, but no more than `limit`. Its time grows with the result."""
        return 0 if limit == 0 else int(await self._one("count", None, limit=limit, **_fields_of(bounds)))

    async def page(self, *, limit: int = 100, cursor: str | None = None, **selection: Unpack[Selection]) -> Page[R]:
        """Returns one page of what `scan` yields. Pass its `next` as the cursor of the following page."""
        if limit == 0:
            return Page([], None)
        page = await self._list(_fields_of(selection) | {"limit": limit, "cursor": cursor})
        return Page(page["records"], page.get("next"))

    async def scan(self, **selection: Unpack[Selection]) -> AsyncIterator[R]:
        """Yields records in the order of the primary key or of an `index`.

        `equal` fixes the first fields. The next field can have the inclusive bounds `start` and `through`, or the
        exclusive bounds `after` and `before`. All pages are read at one timestamp.
        In a transaction, the scan sees the writes before its loop, and none of those in it.
        """
        fields = _fields_of(selection) | {"limit": _SCAN_PAGE}
        pinned = await self._pin()
        while True:
            page = await pinned._list(fields)
            for record in page["records"]:
                yield record
            if "next" not in page:
                return
            fields |= {"cursor": page["next"], "offset": None, "at": page.get("at")}

    async def _pin(self) -> "AsyncReadRecords[R]":
        """Returns the records without the later writes of their transaction."""
        return self

    async def _list(self, fields: Fields) -> Any:
        return await self._one("list", None, **fields)

    async def _one(self, verb: str, idempotency_key: str | None, /, **fields: object) -> Any:
        return (await self._run(verb, idempotency_key, [wire.present(**fields)]))[0]

    @abstractmethod
    async def _run(self, verb: str, idempotency_key: str | None, arguments: list[Fields]) -> Any:
        """Runs an operation once with each set of arguments, and returns the results."""


class AsyncRecords(AsyncReadRecords[R]):
    """The records of a table."""

    async def insert(self, *records: R, ttl: Duration | None = None, idempotency_key: str | None = None) -> None:
        """Adds records, and raises DuplicateError if a primary key or a unique value is taken.

        Outside a transaction, it adds up to 1,000 records atomically. In one, it stops at the first duplicate.
        """
        await self._run("insert", idempotency_key, [wire.present(record=r, ttl=wire.duration(ttl)) for r in records])

    async def put(self, *records: R, ttl: Duration | None = None, idempotency_key: str | None = None) -> None:
        """Like `insert`, but replaces the records with the same primary keys."""
        await self._run("put", idempotency_key, [wire.present(record=r, ttl=wire.duration(ttl)) for r in records])

    async def replace_fields(
        self, key: Values, fields: Mapping[str, Any], *, ttl: Duration | None = None, idempotency_key: str | None = None
    ) -> R:
        """Gives some fields of a record exactly these values and returns the result, or raises NotFoundError."""
        row = await self._one("replace_fields", idempotency_key, key=_values(key), set=fields, ttl=wire.duration(ttl))
        return cast(R, row)

    async def update(
        self, key: Values, patch: Mapping[str, Any], *, ttl: Duration | None = None, idempotency_key: str | None = None
    ) -> R:
        """Like `replace_fields`, but merges dicts with the stored ones, and None removes a field."""
        return cast(R, await self._one("update", idempotency_key, key=_values(key), set=patch, ttl=wire.duration(ttl)))

    async def delete(self, key: Values, *, idempotency_key: str | None = None) -> bool:
        """Deletes a record, and returns whether there was one."""
        return bool(await self._one("delete", idempotency_key, key=_values(key)))


class AsyncTable(AsyncSource, AsyncRecords[R]):
    """JSON records with a primary key and secondary indexes."""

    async def get(self, key: Values, *, index: str | None = None) -> R | None:
        """Returns the record with a primary key, or with these values in a unique index, or None."""
        key, nodes = _values(key), self._transport.pool.nodes
        params = {"key_json": wire.dumps(key).decode(), "index": index}
        request = Request("GET", wire.path("tables", self.name, "record"), params, home=home_of(self.name, *key))
        if now() < nodes.record_refused_until or len(request.path + wire.query_string(params)) > _MAX_URL:
            return await super().get(key, index=index)

        try:
            return cast(R, (await self._transport.send(request)).json())
        except LocusError as error:
            if error.code == "record_not_found":
                return None
            if is_temporary(error):
                raise

        # If a transaction fails too, the call is at fault. Otherwise the route is: earlier releases refuse key_json.
        record = await super().get(key, index=index)
        nodes.record_refused_until = now() + 60
        return record

    async def create(
        self,
        key: str | Sequence[str],
        *,
        indexes: Sequence[Index] = (),
        required: str | Sequence[str] = (),
        ttl: Duration | Literal["per-record"] | None = None,
    ) -> None:
        """Creates the table, or adds the indexes that it lacks. The key's fields have types, as in "id:integer"."""
        reply = await self._transport.define(
            "PUT",
            wire.path("tables", self.name),
            key=wire.strings(key),
            indexes=[vars(index) | {"fields": wire.strings(index.fields)} for index in indexes],
            required=wire.strings(required) or None,
            ttl=ttl if isinstance(ttl, str) else wire.duration(ttl),
        )
        for warning in reply.json().get("warnings", ()):
            warnings.warn(warning, stacklevel=2)

    async def delete_where(self, where: str, params: Mapping[str, Any] | None = None, *, partition: Any = ...) -> int:
        """Deletes the records that a query's condition selects, in many transactions, and returns their number."""
        path, scope = wire.path("tables", self.name, "delete"), self if partition is ... else self.partition(partition)
        reply = await self._transport.define("POST", path, where=where, params=params, **scope._scope)
        return int(reply.json()["deleted"])

    async def drop(self) -> None:
        """Drops the table with its records and indexes."""
        await self._transport.define("DELETE", wire.path("tables", self.name))

    async def _list(self, fields: Fields) -> Any:
        if any(map(is_null, fields.get("equal", ()))):  # The parameter equal cannot tell null from "null".
            fields = fields | {"equal": [], "equal_json": wire.dumps(fields["equal"]).decode()}
        params = fields if "cursor" in fields else fields | {"snapshot": True}  # Only a scan begins without this field.
        reply = await self._transport.send(Request("GET", wire.path("tables", self.name, "records"), params))
        return reply.json() | {"at": reply.headers.get("Locus-Timestamp", fields.get("at"))}

    async def _run(self, verb: str, idempotency_key: str | None, arguments: list[Fields]) -> Any:
        operations = [{"op": f"table.{verb}", "table": self.name} | fields for fields in arguments]
        many = verb in ("get_many", "count")  # Writers could starve a transaction that reads many records.
        path, body = ("view", {"reads": operations, "final": True}) if many else ("txn", {"then": operations})
        request = Request("POST", wire.path(path), body=wire.dumps(body))
        if arguments and not many:
            request.home = home_of(self.name, *arguments[0].get("key", ()))
        reply = await self._transport.send(request if many or verb == "get" else request.once(idempotency_key))
        return reply.json()["results"]


def _values(given: Values) -> list[Any]:
    return list(given) if isinstance(given, tuple | list) else [given]


def _fields_of(selection: Bounds) -> Fields:
    if unknown := selection.keys() - Selection.__optional_keys__:
        raise TypeError(f"unexpected keyword argument {unknown.pop()!r}")
    for bound in ("start", "after", "through", "before"):
        given = selection.get(bound, "")
        if is_null(given):  # It must not select everything.
            raise ValueError(f"{bound} cannot be {given}; for no bound, leave the argument out")
    fields = {"from" if name == "start" else name: given for name, given in selection.items()}
    return fields | {"equal": _values(selection.get("equal", ()))}
