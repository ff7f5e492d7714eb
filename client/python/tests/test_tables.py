"""The requests that tables send."""

from concurrent.futures import ThreadPoolExecutor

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
