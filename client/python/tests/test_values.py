"""Python's own types and mistakes, and the generated code."""

import asyncio
import math
import pickle
import statistics
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any
from uuid import UUID

import pytest
from conftest import PATIENCE, Node

from locuskv import AsyncLocus, Locus, LocusError, OutcomeUnknownError, QueryResult, dumps, from_pandas, loads, tuples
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


def test_frame_is_written_with_integers_and_nulls() -> None:
    pandas = pytest.importorskip("pandas")
    times = pandas.to_datetime(["2026-03-04T10:30:00Z", None])
    frame = pandas.DataFrame({"i": [7, None], "f": [0.5, None], "s": ["a", None], "b": [True, None], "t": times})
    assert list(map(dumps, from_pandas(frame))) == [
        b'{"i":7,"f":0.5,"s":"a","b":true,"t":"2026-03-04T10:30:00+00:00"}',
        b'{"i":null,"f":null,"s":null,"b":null,"t":null}',
    ]
    assert dumps([pandas.NaT, pandas.NA]) == b"[null,null]"


def test_missing_time_is_no_bound(node: Node) -> None:
    with Locus(node.url) as db, pytest.raises(ValueError, match="before cannot be NaT"):
        db.table("t").page(before=pytest.importorskip("pandas").NaT)


@pytest.mark.parametrize("digits", ["1.123456789012345678", "-90071992547409.93", "1e400", "1E-400"])
def test_long_number_keeps_its_digits_and_computes_as_a_float(digits: str) -> None:
    text = f'{{"n":{digits},"list":[{digits},2.0]}}'.encode()
    row = loads(text)
    assert dumps({**row}) == dumps(pickle.loads(pickle.dumps(row))) == text
    assert (str(row["n"]), row["n"] * 1.5) == (digits, float(digits) * 1.5)
    assert str(statistics.mean([row["n"]])) == str(float(digits))


def test_ordinary_number_is_a_plain_float() -> None:
    assert {type(number) for number in loads("[19.90, 0.30000000000000004, 1E3]")} == {float}


def test_transaction_writes_a_decimal_as_it_is(node: Node) -> None:
    with ThreadPoolExecutor() as threads, Locus(node.url, attempt_timeout=PATIENCE) as db:
        threads.submit(db.transact, lambda tx: tx.table("t").put({"price": Decimal("19.90")}))
        node.receive("/txn").answer({"results": [None], "digests": ["d"]})
        assert b'{"price":19.90}' in node.receive("/txn").body


def test_oversized_write_is_not_sent(node: Node) -> None:
    db = AsyncLocus(node.url, timeout=1)
    for write in (db.keyspace().put("k", bytes(5 << 20)), db.call("f", bytes(17 << 20))):
        with pytest.raises(LocusError) as caught:
            asyncio.run(write)
        assert (caught.value.code, caught.value.outcome) == ("too_large", "not_applied")


def test_error_can_pass_between_processes() -> None:
    error = OutcomeUnknownError("lost", "timeout")
    error.idempotency_key = "k"
    copy = pickle.loads(pickle.dumps(error))
    assert (str(copy), copy.code, copy.outcome, copy.idempotency_key) == ("lost", "timeout", "unknown", "k")


MISTAKES: dict[str, Callable[[Any], object]] = {
    "not the URL of a node": lambda db: Locus("127.0.0.1:1"),
    "a key must be": lambda db: db.keyspace().get(None),
    "a value must be": lambda db: db.keyspace().put("k", 5),
    "a partition must": lambda db: db.table("k:t").partition(None),
    "JSON has no NaN": lambda db: db.keyspace().put_json("k", Decimal("NaN")),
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


def test_doubtful_index_warns(node: Node) -> None:
    with ThreadPoolExecutor() as threads, Locus(node.url) as db, pytest.warns(UserWarning, match="no record has"):
        threads.submit(lambda: node.receive("/tables").answer({"warnings": ["no record has the field"]}))
        db.table("t").create("id:integer")


def test_doubtful_function_warns(node: Node) -> None:
    response = b"HTTP/1.1 200 OK\r\nLocus-Warning: early\r\nContent-Length: 8\r\n\r\n1\n#late\n"
    with ThreadPoolExecutor() as threads, Locus(node.url) as db, pytest.warns(UserWarning) as caught:
        threads.submit(lambda: node.receive("/run").handler.wfile.write(response))
        assert list(db.map("f", keyspace="k")) == [1]
    assert [str(each.message) for each in caught if each.category is UserWarning] == ["early", "late"]
