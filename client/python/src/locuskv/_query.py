"""Queries and their results. docs/reference/expressions.md describes the expressions."""

import warnings
from base64 import b64decode
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Required, TypedDict

from . import _wire as wire
from .tuples import Element

if TYPE_CHECKING:
    import pandas


class _Source(TypedDict, total=False):
    prefix: wire.Key
    start: wire.Key
    end: wire.Key
    partition: Element
    where: str
    key: str
    layout: str
    delimiter: str


class Join(_Source, total=False):
    """A keyspace or table that a query joins under the name `alias`."""

    keyspace: Required[str]
    alias: Required[str]
    on: Required[str]
    left: bool


class Query(_Source, total=False):
    """The arguments of a query, which are those of the HTTP API."""

    params: Mapping[str, object]  # the value of each $name in the expressions, including those of joins
    select: str | Sequence[str]
    group_by: str | Sequence[str]
    aggregates: str | Sequence[str]
    having: str
    by: str
    top: int
    offset: int
    no_total: bool  # leaves out "matched", so that select with top can stop early in the order of a key or an index
    at: wire.Time
    joins: Sequence[Join]
    map: str
    map_argument: object
    map_version: int
    tuple_keys: bool


@dataclass(frozen=True)
class QueryResult:
    """The rows of a query. Iteration yields each row as a dict.

    `summary` has the counts "records", "matched" and "groups", and any warnings: "missing", "skipped" and "notes".
    """

    columns: list[str]
    rows: list[tuple[Any, ...]]
    timestamp: str
    summary: Mapping[str, Any]

    def __iter__(self) -> Iterator[dict[str, Any]]:
        return (dict(zip(self.columns, row, strict=True)) for row in self.rows)

    def __len__(self) -> int:
        return len(self.rows)

    def to_pandas(self) -> "pandas.DataFrame":
        """Returns the rows as a frame, with column types that keep all integers exact."""
        try:
            import pandas
        except ImportError as error:
            raise ImportError("to_pandas needs pandas, which `pip install pandas` installs") from error
        columns = ([row[i] for row in self.rows] for i in range(len(self.columns)))
        series = {i: pandas.Series(cells, dtype=_dtype(cells)) for i, cells in enumerate(columns)}
        return pandas.DataFrame(series).set_axis(self.columns, axis="columns")


def _dtype(cells: list[Any]) -> str | None:
    """Chooses the type of a column. By itself, pandas turns integers into floats beside a null or a float."""
    integers, nulls = [cell for cell in cells if type(cell) is int], cells.count(None)
    largest = max(map(abs, integers), default=0)
    if integers and len(integers) + nulls == len(cells) and largest < 2**63:
        return "Int64" if nulls else "int64"
    return "object" if largest > 2**53 else None


def from_pandas(frame: "pandas.DataFrame") -> list[dict[Any, Any]]:
    """Returns the rows of a frame as records, without its index. Missing values become None.

    A column of whole numbers becomes integers, because pandas turns integers into floats beside a missing value.
    """
    typed: Any = frame.convert_dtypes()  # The stubs of pandas do not allow None in `where`.
    return list(typed.astype(object).where(typed.notna(), None).to_dict("records"))


def body_of(arguments: Mapping[str, Any]) -> wire.Fields:
    """Returns the JSON object of a Query or a Join."""
    bounds = {name: given for name, given in arguments.items() if name in ("prefix", "start", "end")}
    body = wire.span(**bounds)
    for name, given in wire.present(**arguments).items():
        if name in bounds:
            continue
        match name:
            case "select" | "group_by" | "aggregates":
                body[name] = wire.strings(given)
            case "partition":
                body[name] = wire.text(given)
            case "joins":
                body[name] = [body_of(join) for join in given]
            case _:
                body["as" if name == "alias" else name] = given
    return body


def result_of(fields: wire.Fields) -> QueryResult:
    columns = [column["name"] for column in fields.pop("columns")]
    rows = [tuple(map(_cell_of, row)) for row in fields.pop("rows")]
    for missing in fields.get("missing", ()):
        hint = f"; did you mean {missing['nearest']!r}?" if "nearest" in missing else ""
        warnings.warn(f"no record has the field {missing['field']!r}{hint}", stacklevel=3)
    for skipped in fields.get("skipped", ()):
        reason = skipped.get("reason", "a value has the wrong type")
        warnings.warn(f"{skipped['expression']} skipped {skipped['records']} of the records: {reason}", stacklevel=3)
    for note in fields.get("notes", ()):
        warnings.warn(note, stacklevel=3)
    return QueryResult(columns, rows, fields.pop("timestamp"), fields)


def _cell_of(cell: Any) -> Any:
    """Decodes a string that is not UTF-8. Any other object with the field base64 is the user's own."""
    if isinstance(cell, dict) and cell.keys() == {"base64"}:
        with suppress(ValueError, TypeError):
            data = b64decode(cell["base64"], validate=True)
            if data.decode(errors="ignore").encode() != data:
                return data
    return cell
