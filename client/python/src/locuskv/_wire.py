"""The forms that Python values have in the URLs and JSON bodies of the HTTP API."""

import math
from base64 import b64decode
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from types import EllipsisType
from typing import Any
from urllib.parse import quote

from . import tuples
from ._json import dumps as dumps
from ._json import is_null
from ._json import loads as loads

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


def span(**bounds: Key | EllipsisType) -> Fields:
    """Is like `keys`, but refuses None, which must not select all keys by accident. An omitted bound is `...`."""
    for name, given in bounds.items():
        if is_null(given):
            raise ValueError(f"{name} cannot be {given!r}; for no bound, leave the argument out")
    return keys(**{name: given for name, given in bounds.items() if not isinstance(given, EllipsisType)})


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
    return given if isinstance(given, str) else dumps(given).decode().strip('"')
