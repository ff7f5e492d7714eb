"""Python's own types and mistakes, and the generated code."""

import asyncio
import math
import pickle
import subprocess
import sys
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from uuid import UUID

import pytest
from conftest import Node

from locuskv import Locus, OutcomeUnknownError, QueryResult, tuples
from locuskv._query import result_of

ENCODINGS: list[tuple[tuples.Element, str]] = [
    (None, "01"),
    (True, "03"),
    (-(2**63), "107fffffffffffffff"),
    (-256, "16feff"),
    (0, "18"),
    (2**64 - 1, "20ffffffffffffffff"),
    (math.nan, "280000000000000000"),
    (-1.0, "28400fffffffffffff"),
    (1.0, "28bff0000000000000"),
    (datetime(1969, 12, 31, 23, 59, 59, 1, UTC), "307fffffffffffffff000003e8"),
    (UUID(int=1), "3800000000000000000000000000000001"),
    (b"\0\1", "4000ff010001"),
    ("é\n", "41c3a90a0001"),
]


def test_sync_modules_are_current() -> None:
    subprocess.run([sys.executable, Path(__file__).parent.parent / "tools" / "generate_sync.py", "--check"], check=True)


@pytest.mark.parametrize(("element", "encoding"), ENCODINGS)
def test_tuple_encoding(element: tuples.Element, encoding: str) -> None:
    assert tuples.pack((element,)).hex() == encoding
    assert repr(tuples.unpack(bytes.fromhex(encoding * 2))) == repr((element, element))


def test_frame_keeps_integers_exact() -> None:
    pytest.importorskip("pandas")
    big = 2**53 + 1
    rows = [(big, big, big, 2**64 - 1, 1), (1, None, 0.5, None, 0.5)]
    frame = QueryResult(["a", "a", "b", "c", "d"], rows, "", {}).to_pandas()
    assert list(map(str, frame.dtypes)) == ["int64", "Int64", "object", "object", "float64"]
    assert tuple(map(int, next(iter(frame.itertuples(index=False))))) == rows[0]
    assert list(QueryResult(["a"], [], "", {}).to_pandas().columns) == ["a"]


def test_error_can_pass_between_processes() -> None:
    error = OutcomeUnknownError("lost", "timeout")
    error.idempotency_key = "k"
    copy = pickle.loads(pickle.dumps(error))
    assert (str(copy), copy.code, copy.outcome, copy.idempotency_key) == ("lost", "timeout", "unknown", "k")


MISTAKES: dict[str, Callable[[Any], object]] = {
    "not the URL of a node": lambda db: Locus("127.0.0.1:1"),
    "a key must be": lambda db: db.keyspace().get(None),
    "a value must be": lambda db: db.keyspace().put("k", 5),
    "not a single key": lambda db: db.keyspace().get_many("abc"),
    "needs a time zone": lambda db: db.keyspace().get((datetime(2026, 1, 1),)),
    "is not a tuple": lambda db: tuples.unpack(b"Ann"),
    "a duration must be": lambda db: db.keyspace().put("k", "v", ttl="5m"),
    "idempotency_key must be": lambda db: db.keyspace().put("k", "v", idempotency_key="a\nb"),
    "takes the name of a table": lambda db: db.transact(lambda tx: tx.table(db.table("t"))),
    "takes a queue from db.queue": lambda db: db.transact(lambda tx: tx.enqueue("q", "job")),
    "an async one needs AsyncLocus": lambda db: db.queue("q").work(asyncio.sleep),
    "an async callback needs AsyncLocus": lambda db: db.transact(lambda tx: asyncio.sleep(0)),
}


@pytest.mark.parametrize("message", MISTAKES)
def test_mistake_is_named_before_any_request(node: Node, message: str) -> None:
    with Locus(node.url) as db, pytest.raises((TypeError, ValueError), match=message):
        MISTAKES[message](db)
    assert node.calls.empty()


WARNINGS: dict[str, dict[str, object]] = {
    "'dealy'; did you mean 'delay'": {"missing": [{"field": "dealy", "nearest": "delay"}]},
    "fine skipped 1 of the records: text": {"skipped": [{"expression": "fine", "records": 1, "reason": "text"}]},
    "times are strings": {"notes": ["times are strings"]},
}


@pytest.mark.parametrize("message", WARNINGS)
def test_doubtful_result_warns(message: str) -> None:
    with pytest.warns(UserWarning, match=message):
        result_of({"columns": [], "rows": [], "timestamp": "1"} | WARNINGS[message])
