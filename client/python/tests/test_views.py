"""The concurrency of views and subscriptions."""

import asyncio
import socket
from asyncio import create_task, to_thread
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import PATIENCE, Node

from locuskv import AsyncLocus, Locus, LocusError


def state(n: int) -> str:
    return f"event: result\nid: {n}\ndata: {n}\n\n"


def test_concurrent_first_reads_have_one_snapshot(node: Node) -> None:
    async def main() -> None:
        async with AsyncLocus(node.url) as db:
            view = create_task(db.view(lambda view: asyncio.gather(*map(view.keyspace().get, "ab"))))
            for at in (None, "7"):
                call = await to_thread(node.receive, "/view")
                assert call.json().get("at") == at
                call.answer({"timestamp": "7", "results": [None]})
            await view

    asyncio.run(main())


def test_stream_leaves_a_node_whose_frequent_heartbeats_stop(node: Node) -> None:
    with ThreadPoolExecutor() as threads, Locus(node.url, watch_idle_timeout=600) as db:
        results = iter(db.subscribe("v"))
        for n in (1, 2):
            result = threads.submit(lambda: next(results))
            call = node.receive("/subscribe/v")
            assert call.handler.headers["Locus-Heartbeat"] == "1s"
            call.begin_events(state(n), "Locus-Heartbeat: 1s\r\n")
            assert result.result(PATIENCE) == n


def test_slow_subscriber_skips_to_the_latest_state(node: Node) -> None:
    with ThreadPoolExecutor() as threads, Locus(node.url, max_requests=1) as db:
        subscription = db.subscribe("v", on_error=lambda _: second.handler.wfile.write(state(4).encode()))
        results = iter(subscription)
        initial = threads.submit(lambda: next(results))
        (first := node.receive("/subscribe/v")).begin_events(state(1))
        assert initial.result(PATIENCE) == 1
        first.handler.wfile.write((state(2) + state(3)).encode())
        first.handler.connection.shutdown(socket.SHUT_WR)
        second = node.receive("/subscribe/v")
        assert second.handler.headers["Last-Event-ID"] == "3"
        assert next(results) == 3
        second.begin_events(state(3) + 'event: error\nid: e\ndata: {"code":"function_failed","message":""}\n\n')
        assert next(results) == 4

        rest = threads.submit(lambda: list(results))
        threads.submit(db.call, "f")
        node.receive("/call").answer()  # The subscription has not taken the only slot.
        subscription.close()
        assert rest.result(PATIENCE) == []


@pytest.mark.parametrize("cancel", [False, True])
def test_leaving_the_loop_disconnects(node: Node, cancel: bool) -> None:
    async def follow(db: AsyncLocus) -> None:
        async for _ in db.subscribe("v"):
            break

    async def main() -> None:
        async with AsyncLocus(node.url, attempt_timeout=600, timeout=600) as db:
            task = create_task(follow(db))
            call = await to_thread(node.receive, "/subscribe/v")
            if cancel:
                task.cancel()
            else:
                call.begin_events(state(1))
            call.handler.connection.settimeout(PATIENCE)
            assert await to_thread(call.handler.rfile.read) == b""

    asyncio.run(main())


def test_a_known_view_is_called_as_a_read(node: Node) -> None:
    """Otherwise a view that fails on its way has an unknown outcome, like a write."""
    with Locus(node.url) as db, ThreadPoolExecutor() as threads:
        mine = db.app("shop").mine
        result = threads.submit(mine)
        node.receive("/call/").answer(1, header="Locus-Read-Only: true")
        assert result.result(PATIENCE) == 1

        result = threads.submit(mine)
        node.receive("read_only=true").answer({"code": "internal", "message": ""}, 500)
        node.receive("read_only=true").answer({"code": "permission_denied", "message": ""}, 403)
        with pytest.raises(LocusError) as failure:
            result.result(PATIENCE)
        assert failure.value.outcome == "not_applied"

        # The function has become a procedure.
        result = threads.submit(mine)
        node.receive("read_only=true").answer({"code": "invalid", "message": ""}, 400)
        call = node.receive("/call/")
        call.answer(2)
        assert "read_only" not in call.handler.path
        assert "Idempotency-Key" in call.handler.headers
        assert result.result(PATIENCE) == 2
