"""The requests that tables send."""

from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from typing import Any
from urllib.parse import unquote
from uuid import UUID

import pytest
from conftest import PATIENCE, Node

from locuskv import InvalidRequestError, Locus, UnavailableError
from locuskv._retry import now


def test_delete_where(node: Node) -> None:
    with ThreadPoolExecutor() as threads, Locus(node.url) as db:
        with pytest.raises(ValueError, match="partition"):
            db.table("t").delete_where("true", partition=None)
        deleted = threads.submit(db.table("t").delete_where, "id in $ids", {"ids": [2**63]}, partition=7)
        (call := node.receive("/tables/t/delete")).answer({"deleted": 1})
        assert call.json() == {"where": "id in $ids", "params": {"ids": [2**63]}, "partition": "7"}
        assert deleted.result(PATIENCE) == 1


def test_a_page_with_a_limit_of_0_is_empty(node: Node) -> None:
    """In a transaction, a node would take the limit for the default of 100."""
    with Locus(node.url, timeout=1) as db:
        assert db.table("t").page(limit=0).records == []
        assert db.transact(lambda tx: tx.table("t").page(limit=0)).records == []
    assert node.calls.empty()


@pytest.mark.parametrize("bound", ["start", "after", "through", "before"])
def test_none_as_a_bound_is_refused(node: Node, bound: str) -> None:
    """Otherwise a date that a caller left empty selects all records."""
    bounds: dict[str, Any] = {bound: None}
    with Locus(node.url, timeout=1) as db, pytest.raises(ValueError, match=f"{bound} cannot be None"):
        db.table("t").count(**bounds)
    assert node.calls.empty()


@pytest.mark.parametrize("bound", ["prefix", "start", "end"])
def test_none_as_a_bound_of_keys_is_refused(node: Node, bound: str) -> None:
    bounds: dict[str, Any] = {bound: None}
    with Locus(node.url, timeout=1) as db:
        with pytest.raises(ValueError, match=f"{bound} cannot be None"):
            list(db.keyspace("k").scan(**bounds))
        with pytest.raises(ValueError, match=f"{bound} cannot be None"):
            db.keyspace("k").query(**bounds)
    assert node.calls.empty()


def test_get_takes_one_request_for_every_type_of_key(node: Node) -> None:
    key = ("a&b+é", 2**63, 0.5, True, datetime(2030, 1, 2, tzinfo=UTC), UUID(int=1), b"\xfb\xff", None)
    text = f'["a&b+é",{2**63},0.5,true,"2030-01-02T00:00:00+00:00","{UUID(int=1)}","+/8=",null]'
    with ThreadPoolExecutor() as threads, Locus(node.url) as db:
        found = threads.submit(db.table("t").get, key, index="x")
        (call := node.receive("/tables/t/record?")).answer({"id": 2**63})
        assert unquote(call.handler.path) == f"/v1/tables/t/record?key_json={text}&index=x"
        assert found.result(PATIENCE) == {"id": 2**63}

        missing = threads.submit(db.table("t").get, 1)
        node.receive("/record?").answer({"code": "record_not_found", "message": ""}, 404)
        assert missing.result(PATIENCE) is None

        long = threads.submit(db.table("t").get, "é" * 400)  # It is too long only once it is encoded.
        node.receive("/txn").answer({"results": [None]})
        assert long.result(PATIENCE) is None


def test_get_remembers_a_refusal_of_its_route_for_a_minute(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    with ThreadPoolExecutor() as threads, Locus(node.url) as db:
        for later in (0, 61):
            monkeypatch.setattr("locuskv._sync.table.now", lambda later=later: now() + later)
            found = threads.submit(lambda: [db.table("t").get(1), db.table("u").get(2)])
            node.receive("/record?").answer({"code": "invalid", "message": "no parameter key_json"}, 400)
            node.receive("/txn").answer({"results": [{"id": 1}]})
            node.receive("/txn").answer({"results": [None]})
            assert found.result(PATIENCE) == [{"id": 1}, None]


def test_a_failed_get_does_not_change_the_route(node: Node) -> None:
    with ThreadPoolExecutor() as threads, Locus(node.url) as db:
        wrong = threads.submit(db.table("t").get, "one")
        node.receive("/record?").answer({"code": "invalid", "message": "of the route"}, 400)
        node.receive("/txn").answer({"code": "invalid", "message": "of the transaction"}, 400)
        with pytest.raises(InvalidRequestError, match="of the transaction"):
            wrong.result(PATIENCE)

        unserved = threads.submit(db.table("t").get, 1)
        node.receive("/record?").answer({"code": "overloaded", "message": ""}, 503, "Retry-After: 60")
        with pytest.raises(UnavailableError):
            unserved.result(PATIENCE)
        assert node.calls.empty()
