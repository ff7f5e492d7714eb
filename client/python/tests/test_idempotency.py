"""Automatic idempotency keys. The clock of the fake node stands at the start of 1970."""

import re
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait

import pytest
from conftest import PATIENCE, Node

from locuskv import LockedError, Locus, LocusError, OutcomeUnknownError

EXPIRED = "request_id_expired"
STATUSES = {"ok": 200, "internal": 500, "locked": 409, EXPIRED: 410}


def expect(node: Node, action: Callable[[], object], *attempts: tuple[int | None, str]) -> None:
    """Runs an action. Each attempt has the deadline of its key in seconds, and the code that it is answered with."""
    with ThreadPoolExecutor() as threads:
        done = threads.submit(action)
        for deadline, code in attempts:
            call = node.receive("/v1/")
            match = re.fullmatch(r"locus-until-(\d+)-.{36}", call.handler.headers["Idempotency-Key"])
            call.answer(None if code == "ok" else {"code": code, "message": "", "expired_ms": 5000}, STATUSES[code])
            assert (match and int(match[1]) / 1000) == deadline
        done.result(PATIENCE)


def write(db: Locus, idempotency_key: str | None = None) -> None:
    db.call("f", keyspace="default", key="k", idempotency_key=idempotency_key)


@pytest.fixture
def db(node: Node, monkeypatch: pytest.MonkeyPatch) -> Iterator[Locus]:
    for clock in ("time.time", "locuskv._retry.now", "locuskv._sync.pool.now"):
        monkeypatch.setattr(clock, lambda: 1e9)
    with Locus(node.url) as client:
        expect(node, lambda: write(client), (None, "ok"))
        yield client


def test_key_names_the_end_of_its_call(node: Node, db: Locus, monkeypatch: pytest.MonkeyPatch) -> None:
    expect(node, lambda: write(db), (90, "ok"))
    expect(node, lambda: db.queue("q").claim(wait=20), (110, "ok"))
    expect(node, lambda: write(db.with_timeout(3500)), (None, "ok"))
    monkeypatch.setattr(time, "time", lambda: 2e9)
    expect(node, lambda: write(db), (None, "ok"))


def test_expired_key_is_replaced_only_if_nothing_took_effect(node: Node, db: Locus) -> None:
    with pytest.raises(OutcomeUnknownError):
        expect(node, lambda: write(db), (90, "internal"), (90, EXPIRED))
    with pytest.raises(OutcomeUnknownError):
        expect(node, lambda: write(db, "locus-until-5000-" + 36 * "x"), (5, EXPIRED))
    expect(node, lambda: write(db), (90, EXPIRED), (None, "ok"))
    expect(node, lambda: write(db), (None, "ok"))


@pytest.mark.parametrize(
    ("clock", "details"),
    [("locuskv._retry.now", {"expired_ms": 5000}), ("time.time", {"expired_ms": 5000}), ("time.time", {})],
)
def test_key_that_may_have_expired_during_its_attempt_is_not_replaced(
    node: Node, db: Locus, monkeypatch: pytest.MonkeyPatch, clock: str, details: dict[str, int]
) -> None:
    """A proxy may have sent the write once before the deadline, where it took effect, and once after it."""
    with ThreadPoolExecutor() as threads:
        done = threads.submit(write, db)
        call = node.receive("/v1/")
        monkeypatch.setattr(clock, lambda: 1e9 + 6)
        call.answer({"code": EXPIRED, "message": "", **details}, STATUSES[EXPIRED])
        if not wait([done], PATIENCE).done:  # Otherwise the repeated write would wait for ever.
            node.receive("/v1/").answer(None, 200)
    assert isinstance(done.exception(), OutcomeUnknownError)
    expect(node, lambda: write(db), (None, "ok"))


def test_waits_outlast_their_keys(node: Node, db: Locus) -> None:
    expect(node, db.queue("q").claim, (90, "internal"), (90, EXPIRED))
    with pytest.raises(LockedError):
        expect(node, db.lock("l", wait=0).acquire, (90, "internal"), (90, EXPIRED), (None, "locked"))


def test_call_without_keyspace_has_no_unknown_outcome(node: Node, db: Locus) -> None:
    with ThreadPoolExecutor() as threads:
        done = threads.submit(db.call, "view")
        for code, status in ("internal", 500), ("invalid", 400):
            node.receive("/call").answer({"code": code, "message": ""}, status)
        with pytest.raises(LocusError) as caught:
            done.result(PATIENCE)
    assert caught.value.outcome == "not_applied"
