"""The forms that Python values have in the URLs and JSON bodies of the HTTP API."""

import json
import math
import operator
from base64 import b64decode, b64encode
from collections.abc import Iterable, Mapping, Sequence
from datetime import date, datetime, timedelta
from typing import Any, SupportsIndex
from urllib.parse import quote
from uuid import UUID

from . import tuples

Key = str | bytes | tuple[tuples.Element, ...]
Value = str | bytes
Duration = float | timedelta
"""A number stands for seconds."""
Time = str | datetime
"""A timestamp that Locus has returned, a distance such as "-15m", or a time with a zone."""
Fields = dict[str, Any]


def key(given: Key) -> bytes:
    if isinstance(given, tuple):
        return tuples.pack(given)
    if not isinstance(given, str | bytes):
        raise TypeError(f"a key must be str, bytes or a tuple, not {type(given).__name__}")
    return value(given)


def keys(**named: Key | None) -> Fields:
    """Returns the fields for those keys or bounds that are given."""
    return {f"{name}_base64": key(given) for name, given in named.items() if given is not None}


def key_list(given: Iterable[Key]) -> list[bytes]:
    if isinstance(given, str | bytes):
        raise TypeError("expected a list of keys, not a single key")
    return [key(each) for each in given]


def value(given: object) -> bytes:
    if not isinstance(given, str | bytes | bytearray | memoryview):
        raise TypeError(f"a value must be str or bytes, not {type(given).__name__}; use JSON for other types")
    return given.encode() if isinstance(given, str) else bytes(given)


def payload(given: object) -> bytes:
    return value(given) if isinstance(given, str | bytes | bytearray) else dumps(given)


def bytes_in(fields: Fields, name: str) -> bytes | None:
    """Returns a field of a response, which is either text or base64."""
    if name in fields:
        return value(fields[name])
    return b64decode(fields[f"{name}_base64"]) if f"{name}_base64" in fields else None


def seconds(given: Duration) -> float:
    number = given.total_seconds() if isinstance(given, timedelta) else given
    if not isinstance(number, int | float) or not 0 <= number < math.inf:
        raise ValueError(f"a duration must be a finite, non-negative number of seconds or a timedelta, not {given!r}")
    return number


def duration(given: Duration | None) -> str | None:
    return None if given is None else f"{math.ceil(seconds(given) * 1000)}ms"


def strings(given: str | Sequence[str]) -> list[str]:
    return [given] if isinstance(given, str) else list(given)


def present(**fields: object) -> Fields:
    """Leaves out the fields that are None, because the API rejects null."""
    return {name: field for name, field in fields.items() if field is not None}


def path(*segments: str) -> str:
    if not all(segments):
        raise ValueError("a name must not be empty")
    # Dots are escaped so that a name such as ".." is not taken for a part of the path.
    return "/v1/" + "/".join(quote(segment, safe="").replace(".", "%2E") for segment in segments)


def query_string(params: Mapping[str, object]) -> str:
    """Encodes the parameters that are not None. A list repeats its parameter."""
    lists = {name: given if isinstance(given, list) else [given] for name, given in present(**params).items()}
    return "&".join(f"{name}={quote(text(each), safe='')}" for name, items in lists.items() for each in items)


def text(given: object) -> str:
    """Returns the JSON of a scalar without its quotes."""
    return given if isinstance(given, str) else _ENCODER.encode(given).strip('"')


def dumps(given: object) -> bytes:
    try:
        encoded = _ENCODER.encode(given)
    except ValueError as error:
        error.add_note("JSON has no NaN. In a frame, replace it: frame.astype(object).where(frame.notna(), None)")
        raise
    return encoded.encode()


def _to_json(given: object) -> object:
    """Converts the types that tables have and JSON lacks, and the integers of NumPy."""
    match given:
        case bytes():
            return b64encode(given).decode()
        case date():
            return given.isoformat()
        case UUID():
            return str(given)
        case Mapping():
            return dict(given)
        case SupportsIndex():
            return operator.index(given)
    raise TypeError(f"a value of type {type(given).__name__} cannot be written as JSON")


_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_to_json)
