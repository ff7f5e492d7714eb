"""The encoding of tuples as keys that sort as the tuples do.

It is specified in docs/internals/format.md, "Tuples".
"""

import math
import operator
import re
import struct
from datetime import UTC, datetime, timedelta
from typing import Any, SupportsIndex
from uuid import UUID

Element = bool | int | float | datetime | UUID | bytes | str | None

_NONE, _FALSE, _TRUE, _ZERO, _FLOAT, _TIME, _UUID, _BYTES, _STRING = b"\x01\x02\x03\x18\x28\x30\x38\x40\x41"
_SIZES = {_NONE: 0, _FALSE: 0, _TRUE: 0, _FLOAT: 8, _TIME: 12, _UUID: 16} | {_ZERO + n: abs(n) for n in range(-8, 9)}
_ESCAPED = re.compile(rb"(?:[^\0]|\0\xff)*\0\x01")
_SIGN_BIT, _ALL_BITS = 2**63, 2**64 - 1
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def pack(elements: tuple[Element, ...]) -> bytes:
    """Returns the key of a tuple. Integers may have up to 64 bits, and times need a zone."""
    return b"".join(bytes([tag]) + payload for tag, payload in map(_encode, elements))


def unpack(key: bytes) -> tuple[Any, ...]:
    """Returns the tuple of a key, or raises ValueError. Times are rounded down to microseconds."""
    elements, rest = [], key
    while rest:
        tag, rest = rest[0], rest[1:]
        escaped = _ESCAPED.match(rest) if tag in (_BYTES, _STRING) else None
        size = escaped.end() if escaped else _SIZES.get(tag)
        if size is None or size > len(rest):
            raise ValueError(f"the key {key!r} is not a tuple")
        elements.append(_decode(tag, rest[:size]))
        rest = rest[size:]
    return tuple(elements)


def _encode(element: Element) -> tuple[int, bytes]:
    match element:
        case None:
            return _NONE, b""
        case bool():
            return _TRUE if element else _FALSE, b""
        case str():
            return _STRING, _encode(element.encode())[1]
        case bytes():
            return _BYTES, element.replace(b"\0", b"\0\xff") + b"\0\x01"
        case UUID():
            return _UUID, element.bytes
        case float():
            bits = int.from_bytes(struct.pack(">d", element))
            ordered = bits ^ _ALL_BITS if element < 0 else bits | _SIGN_BIT
            return _FLOAT, bytes(8) if math.isnan(element) else ordered.to_bytes(8)
        case datetime():
            if element.utcoffset() is None:
                raise ValueError(f"the time {element} in a tuple needs a time zone")
            seconds, fraction = divmod(element - _EPOCH, timedelta(seconds=1))
            return _TIME, struct.pack(">QI", seconds + _SIGN_BIT, fraction.microseconds * 1000)
        case int() | SupportsIndex():
            n = operator.index(element)
            if not -_SIGN_BIT <= n <= _ALL_BITS:
                raise ValueError(f"the integer {n} in a tuple has more than 64 bits")
            size = (n.bit_length() + 7) // 8
            return (_ZERO + size, n.to_bytes(size)) if n >= 0 else (_ZERO - size, (n + 256**size - 1).to_bytes(size))
    raise TypeError(f"a tuple key cannot contain a value of type {type(element).__name__}")


def _decode(tag: int, payload: bytes) -> Any:
    if tag in (_NONE, _FALSE, _TRUE):
        return None if tag == _NONE else tag == _TRUE
    if tag in (_BYTES, _STRING):
        data = payload[:-2].replace(b"\0\xff", b"\0")
        return data if tag == _BYTES else data.decode()
    if tag == _UUID:
        return UUID(bytes=payload)
    if tag == _TIME:
        seconds, nanoseconds = struct.unpack(">QI", payload)
        return _EPOCH + timedelta(seconds=seconds - _SIGN_BIT, microseconds=nanoseconds // 1000)
    n = int.from_bytes(payload)
    if tag == _FLOAT:
        return struct.unpack(">d", (n ^ (_SIGN_BIT if n & _SIGN_BIT else _ALL_BITS)).to_bytes(8))[0]
    return n if tag >= _ZERO else n - 256 ** len(payload) + 1
