"""Cancellation, Ctrl-C, threads and forks, which the conformance suite cannot express."""

import asyncio
import gc
import queue
import signal
import subprocess
import sys
from asyncio import create_task, to_thread
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import anyio
import pytest
from conftest import PATIENCE, Node

from locuskv import AsyncJob, AsyncLocus, AsyncTransaction, Locus, LocusError, Transaction

JOB = {"id": "1", "payload": "p", "deliveries": 1, "receipt": "r"}
START = "event: start\nid: A\ndata: {}\n\n"


@contextmanager
def program(node: Node, source: str) -> Iterator[subprocess.Popen[bytes]]:
    prelude = f"import locuskv, os, signal\ndb = locuskv.Locus({node.url!r}, attempt_timeout={PATIENCE})\n"
    with subprocess.Popen([sys.executable, "-c", prelude + source]) as process:
        try:
            yield process
        finally:
            process.kill()


def test_ctrl_c_lets_a_handler_finish(node: Node) -> None:
    source = """
def interrupt(*_):
    db.keyspace("interrupted").get("k")
    raise KeyboardInterrupt
signal.signal(signal.SIGINT, interrupt)
db.queue("q").work(lambda job: db.keyspace("handling").get("k"), visibility_timeout=600)
"""
    with program(node, source) as worker:
        node.receive("/claim").answer(JOB)
        handling = node.receive("/handling")
        worker.send_signal(signal.SIGINT)
        node.receive("/interrupted").answer()
        with pytest.raises(subprocess.TimeoutExpired):
            worker.wait(1)
        handling.answer()
        node.receive("/ack").answer()
        assert worker.wait(PATIENCE) == -signal.SIGINT


def test_forked_child_has_its_own_connection(node: Node) -> None:
    with program(node, "db.keyspace().get('k')\nos.wait() if os.fork() else db.keyspace().get('k')"):
        (parent := node.receive("/kv")).answer()
        (child := node.receive("/kv")).answer()
        assert child.handler is not parent.handler


def test_idle_watch_stays_connected_until_another_thread_closes_it(node: Node) -> None:
    with ThreadPoolExecutor() as threads, Locus(node.url, attempt_timeout=2) as db:
        watch = db.keyspace().watch()
        started = threads.submit(watch.__enter__)
        node.receive("/watch").begin_events(START)
        started.result(PATIENCE)
        change = threads.submit(lambda: next(watch, None))
        with pytest.raises(queue.Empty):
            node.calls.get(timeout=3)
        watch.close()
        assert change.result(PATIENCE) is None


def test_cancelled_watch_resumes(node: Node) -> None:
    async def scenario() -> None:
        async with AsyncLocus(node.url, attempt_timeout=PATIENCE) as db:
            started = create_task(db.keyspace().watch().__aenter__())
            (await to_thread(node.receive, "/watch")).begin_events(START + "event: put\nid: B\nda")
            watch = await started
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(watch), 0.05)
            change = create_task(anext(watch))
            call = await to_thread(node.receive, "/watch")
            assert call.handler.headers["Last-Event-ID"] == "A"
            call.begin_events(START + 'event: put\nid: B\ndata: {"kind":"put","key":"k","value":"a\u2028b"}\n\n')
            assert ((await change).text, watch.position) == ("a\u2028b", "B")
            await watch.aclose()

    asyncio.run(scenario())


def test_cancelled_worker_gives_its_job_back(node: Node) -> None:
    async def handle(job: AsyncJob) -> None:
        handling.set()
        await job.lost.wait()

    async def scenario() -> None:
        async with AsyncLocus(node.url, attempt_timeout=PATIENCE) as db:
            worker = create_task(db.queue("q").work(handle, visibility_timeout=600))
            (await to_thread(node.receive, "/claim")).answer(JOB)
            await handling.wait()
            worker.cancel()
            (release := await to_thread(node.receive, "/release")).answer()
            assert release.json() == {"receipt": "r", "uncounted": True}
            with pytest.raises(asyncio.CancelledError):
                await worker
        assert asyncio.all_tasks() == {asyncio.current_task()}

    handling = asyncio.Event()
    asyncio.run(scenario())


def test_commit_has_the_operations_as_the_callback_made_them(node: Node) -> None:
    async def callback(tx: AsyncTransaction) -> None:
        record = {"id": 1}
        insert = create_task(tx.table("t").insert(record))
        dry_run = await to_thread(node.receive, "/txn")
        record["id"] = 2
        tx.keyspace().delete("k")
        dry_run.answer({"results": [None], "digests": ["d"]})
        await insert
        returned.set()

    async def scenario() -> None:
        async with AsyncLocus(node.url, attempt_timeout=PATIENCE) as db:
            transaction = create_task(db.transact(callback))
            await asyncio.wait_for(returned.wait(), PATIENCE)
            (commit := await to_thread(node.receive, "/txn")).answer({})
            await transaction
            assert commit.json()["then"] == [
                {"op": "table.insert", "table": "t", "record": {"id": 1}, "expect": "d"},
                {"op": "delete", "keyspace": "default", "key_base64": "aw=="},
            ]

    returned = asyncio.Event()
    asyncio.run(scenario())


def test_query_stays_until_its_node_fails_a_health_check(node: Node) -> None:
    with ThreadPoolExecutor() as threads, Locus(node.url, timeout=600, attempt_timeout=2) as db:
        query = threads.submit(db.keyspace().query, select="a")
        node.receive("/query")
        node.receive("/healthz").answer()
        node.receive("/healthz")
        cells = [{"base64": "/w=="}, {"base64": "a"}]
        node.receive("/query").answer({"timestamp": "1", "columns": [{"name": "a"}, {"name": "b"}], "rows": [cells]})
        assert list(query.result(PATIENCE)) == [{"a": b"\xff", "b": {"base64": "a"}}]


def test_new_transaction_waits_for_one_that_had_a_conflict(node: Node) -> None:
    def callback(tx: Transaction) -> None:
        tx.keyspace().put("k", tx.keyspace().get("k") or "")

    read = {"results": [None], "digests": ["d"]}
    with ThreadPoolExecutor() as threads, Locus(node.url, timeout=600, attempt_timeout=PATIENCE) as db:
        threads.submit(db.transact, callback)
        node.receive("/txn").answer(read)
        node.receive("/txn").answer({"code": "stale_read", "message": "", "operation": "then[0]"}, 409)
        node.receive("/txn").answer(read)
        commit = node.receive("/txn")
        threads.submit(db.transact, callback)
        with pytest.raises(queue.Empty):
            node.calls.get(timeout=0.3)
        commit.answer({})
        assert node.receive("/txn").json()["dry_run"]


def test_error_that_stems_from_a_stale_read_repeats_the_callback(node: Node) -> None:
    def callback(tx: Transaction) -> object:
        name = tx.keyspace().get_text("current")
        return tx.keyspace(name).get("k") if name else "none"

    with ThreadPoolExecutor() as threads, Locus(node.url, attempt_timeout=PATIENCE) as db:
        transaction = threads.submit(db.transact, callback)
        node.receive("/txn").answer({"results": [{"key": "current", "value": "old"}], "digests": ["d"]})
        node.receive("/txn").answer({"code": "keyspace_not_found", "message": ""}, 404)
        node.receive("/txn").answer({"code": "stale_read", "message": ""}, 409)
        node.receive("/txn").answer({"results": [None], "digests": ["e"]})
        assert transaction.result(PATIENCE) == "none"


def test_forked_child_leaves_the_lock_to_its_parent(node: Node) -> None:
    source = """
with db.lock("l"):
    if not os.fork():
        signal.alarm(10)
        raise SystemExit
    db.keyspace(f"status{os.wait()[1]}").get("k")
"""
    with program(node, source):
        node.receive("/acquire").answer({"token": "7", "waited_ms": 0, "valid_for_ms": 600_000})
        node.receive("/status0").answer()
        node.receive("/release").answer()


@pytest.mark.parametrize("how", ["cancelled", "cancelled repeatedly", "cancelled in a renewal", "closed"])
def test_wait_for_a_lock_is_withdrawn(node: Node, how: str) -> None:
    async def scenario() -> None:
        async with AsyncLocus(node.url, attempt_timeout=PATIENCE) as db:
            waiting = create_task(db.lock("l").acquire())
            first = await to_thread(node.receive, "/acquire")
            key = first.handler.headers["Idempotency-Key"]
            if how == "cancelled in a renewal":
                first.answer({"token": "7", "waited_ms": 0, "valid_for_ms": 0})
                await to_thread(node.receive, "/renew")
            closing = create_task(db.aclose() if how == "closed" else asyncio.sleep(0))
            for _ in range({"closed": 0, "cancelled repeatedly": 50}.get(how, 1)):
                waiting.cancel()
                await asyncio.sleep(0)
            (second := await to_thread(node.receive, "/acquire")).answer()
            assert second.handler.headers["Locus-Cancel"] == "true" and second.body == first.body
            assert second.handler.headers["Idempotency-Key"] == key
            await closing
            with pytest.raises(LocusError if how == "closed" else asyncio.CancelledError):
                await waiting

    asyncio.run(scenario())


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
@pytest.mark.parametrize("name", ["ack", "insert", "get"])
def test_forgotten_await_prevents_the_commit(node: Node, name: str) -> None:
    async def callback(tx: AsyncTransaction) -> None:
        getattr({"ack": tx, "insert": tx.table("t"), "get": tx.keyspace()}[name], name)(None)
        tx.keyspace().put("k", "v")

    with pytest.raises(TypeError, match=f"{name}.. was not awaited"):
        asyncio.run(AsyncLocus(node.url, timeout=1).transact(callback))
    assert node.calls.empty()
    gc.collect()  # so that the warning belongs to this test


@pytest.mark.parametrize("error", [asyncio.CancelledError(), LocusError("no space", "disk_full")])
def test_worker_outlives_its_handlers_error(node: Node, error: BaseException) -> None:
    async def scenario() -> None:
        stop = asyncio.Event()

        async def handle(job: AsyncJob) -> None:
            stop.set()
            raise error

        async with AsyncLocus(node.url, attempt_timeout=PATIENCE) as db:
            worker = create_task(db.queue("q").work(handle, visibility_timeout=600, stop=stop))
            (await to_thread(node.receive, "/claim")).answer(JOB)
            (release := await to_thread(node.receive, "/release")).answer()
            assert release.json().get("uncounted", False) == isinstance(error, LocusError)
            await worker

    asyncio.run(scenario())


@pytest.mark.parametrize("how", ["anyio in the block", "asyncio in the release"])
def test_cancelled_holder_releases_its_lock(node: Node, how: str) -> None:
    async def scenario() -> None:
        with anyio.CancelScope() as scope:
            async with AsyncLocus(node.url, attempt_timeout=PATIENCE) as db, db.lock("l"):
                if how == "anyio in the block":
                    scope.cancel()
                    await anyio.sleep_forever()
                elif task := asyncio.current_task():
                    task.cancel()

    with ThreadPoolExecutor() as threads:
        threads.submit(asyncio.run, scenario())
        node.receive("/acquire").answer({"token": "7", "waited_ms": 0, "valid_for_ms": 600_000})
        node.receive("/release").answer()


def test_client_serves_one_event_loop_after_another(node: Node) -> None:
    async def write() -> object:
        return await asyncio.gather(keys.put("a", "v"), keys.put("b", "v"))

    keys = AsyncLocus(node.url, attempt_timeout=PATIENCE, max_requests=1).keyspace()
    with ThreadPoolExecutor() as threads:
        for _ in range(2):
            written = threads.submit(asyncio.run, write())
            node.receive("/kv").answer({"code": "unavailable", "message": ""}, 503)
            with pytest.raises(RuntimeError, match="another running event loop"):
                asyncio.run(keys.put("c", "v"))
            node.receive("/kv").answer()
            node.receive("/kv").answer()
            assert written.result(PATIENCE) == ["1", "1"]
