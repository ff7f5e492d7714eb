"""The requests that tables send."""

from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from conftest import PATIENCE, Node

from locuskv import Locus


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
def test_none_as_a_bound_is_reported(node: Node, bound: str) -> None:
    """Without the warning, a date that a caller left empty silently selects all records."""
    bounds: dict[str, Any] = {bound: None}
    with ThreadPoolExecutor() as threads, Locus(node.url) as db, pytest.warns(match=f"{bound}=None"):
        count = threads.submit(db.table("t").count, **bounds)
        node.receive("/view").answer({"results": [3]})
        assert count.result(PATIENCE) == 3
