"""JSON in which every number keeps its value."""

import json
import operator
import re
import secrets
import sys
from base64 import b64encode
from collections.abc import Mapping
from datetime import date
from decimal import Decimal
from typing import Any, SupportsIndex
from uuid import UUID

# The json module cannot write a number with exactly the given digits. Such a number passes through the encoder as a
# string with this prefix, and dumps then removes the prefix and the quotes.
_MARK = secrets.token_hex(16)
_MARKED = re.compile(f'"{_MARK}([^"]+)"')


class _ExactFloat(float):
    """A number that a float would round. It computes as that float, but is printed and written with all its digits."""

    used = False  # Until the process has created an _ExactFloat, dumps need not search values for one.

    def __init__(self, given: object) -> None:
        # Libraries such as statistics convert their results to the type of their inputs.
        self._digits = given if isinstance(given, str) else repr(float(self))
        _ExactFloat.used = True

    def __repr__(self) -> str:
        return self._digits

    def __reduce__(self) -> tuple[type, tuple[str]]:
        return _ExactFloat, (self._digits,)


def loads(text: str | bytes) -> Any:
    """Like json.loads, but a float that would be rounded keeps its digits for `str` and `dumps`."""
    return _DECODER.decode(text if isinstance(text, str) else text.decode(json.detect_encoding(text), "surrogatepass"))


def dumps(given: object) -> bytes:
    """Returns the JSON that the client writes for a value, which may contain decimals, times, UUIDs and bytes."""
    try:
        encoded = _ENCODER.encode(_mark_floats(given))
    except ValueError as error:
        error.add_note("JSON has no NaN. To write a frame with missing values, use locuskv.from_pandas(frame).")
        raise
    return (_MARKED.sub(r"\1", encoded) if _MARK in encoded else encoded).encode()


def frozen(given: object) -> Any:
    """Returns a deep copy, meant only for `dumps`, which writes it as it would write the value at this moment."""
    return json.loads(dumps(given), parse_float=lambda digits: _MARK + digits)


def is_null(given: object) -> bool:
    """Returns whether a value is None, or one of the missing values of pandas."""
    pandas = sys.modules.get("pandas")
    return given is None or given is getattr(pandas, "NaT", None) or given is getattr(pandas, "NA", None)


def _parse_float(digits: str) -> float:
    number = float(digits)
    printed = repr(number)
    is_exact = printed == digits or Decimal(printed) == Decimal(digits)
    return number if is_exact else _ExactFloat(digits)


def _mark_floats(given: object) -> object:
    """Replaces the exact floats in a value, because the encoder has no hook for a subclass of float."""
    if not _ExactFloat.used:
        return given
    if isinstance(given, dict):
        return {name: _mark_floats(field) for name, field in given.items()}
    if isinstance(given, list | tuple):
        return [_mark_floats(item) for item in given]
    return _MARK + repr(given) if isinstance(given, _ExactFloat) else given


def _to_json(given: object) -> object:
    """Converts the types that tables have and JSON lacks, and those of pandas and NumPy."""
    match given:
        case bytes():
            return b64encode(given).decode()
        case _ if is_null(given):  # NaT is also a date.
            return None
        case date():
            return given.isoformat()
        case Decimal():
            return _MARK + str(given) if given.is_finite() else float(given)  # The encoder refuses that float.
        case UUID():
            return str(given)
        case Mapping():
            return _mark_floats(dict(given))
        case SupportsIndex():
            return operator.index(given)
    raise TypeError(f"a value of type {type(given).__name__} cannot be written as JSON")


_DECODER = json.JSONDecoder(parse_float=_parse_float)
_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_to_json)
