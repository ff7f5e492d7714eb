"""To which node the clients send a call. The nodes are fakes; the conformance suite moves the leases of real ones."""

import asyncio
import itertools
import json
import re
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import unquote

import pytest
from conftest import PATIENCE

from locuskv import AsyncLocus, Locus
from locuskv._hints import Hints, home_of
from locuskv._retry import now

PROBE = "/v1/request-id"


class Cluster(ExitStack):
    """Serves requests that name a tenant such as "@a". The result of each is the store that has received it."""

    def __init__(self) -> None:
        super().__init__()
        self.leaseholders = {"@a": 1, "@b": 2, "@c": 3}
        self.dead: set[int] = set()  # These stores close the connection instead of answering.
        self.received: list[tuple[int, str, str | None]] = []  # the store, the path and the idempotency key
        self.names_stores = True

    def serve(self, *stores: int) -> str:
        """Returns a URL at which the stores answer in turn."""
        cluster, turns = self, itertools.cycle(stores)

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                cluster.answer(self, next(turns))

            do_POST = do_GET

        server = self.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        self.callback(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}"

    def answer(self, handler: BaseHTTPRequestHandler, store: int) -> None:
        request = unquote(handler.path) + handler.rfile.read(int(handler.headers.get("Content-Length", 0))).decode()
        self.received.append((store, handler.path, handler.headers["Idempotency-Key"]))
        if store in self.dead:
            return
        handler.send_response(200)
        if self.names_stores:
            handler.send_header("Locus-Store", str(store))
            tenant = re.search("@.", request)
            if tenant and self.leaseholders[tenant[0]] != store:
                handler.send_header("Locus-Leaseholder", str(self.leaseholders[tenant[0]]))
                if "/call/shop" in request:
                    handler.send_header("Locus-Partition-Field", "by.caf%C3%A9")
        handler.end_headers()
        handler.wfile.write(json.dumps({"results": [store]} if "/txn" in request else store).encode())

    def probes(self) -> int:
        return sum(path == PROBE for _, path, _ in self.received)


class Client:
    """Gives both clients the same blocking interface."""

    def __init__(self, runner: asyncio.Runner | None, urls: list[str]) -> None:
        self._runner = runner
        # The first URL is the default node. An attempt outlasts the call, so a call fails if it tries a silent URL.
        self.db: Any = (AsyncLocus if runner else Locus)(urls, timeout=PATIENCE, attempt_timeout=PATIENCE)
        self.db._transport.pool.nodes.failed_at = dict.fromkeys(urls, 0)

    def result(self, returned: Any) -> Any:
        return self._runner.run(returned) if self._runner else returned

    def buy(self, tenant: str) -> Any:
        return self.result(self.db.app("shop").buy({"by": {"café": tenant}}))

    def close(self) -> None:
        self.result(self.db.aclose() if self._runner else self.db.close())


Connect = Callable[[list[str]], Client]


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster() as cluster:
        yield cluster


@pytest.fixture(params=["sync", "async"])
def connect(request: pytest.FixtureRequest, cluster: Cluster) -> Connect:
    def connect(urls: list[str]) -> Client:
        client = Client(cluster.enter_context(asyncio.Runner()) if request.param == "async" else None, urls)
        cluster.callback(client.close)
        return client

    return connect


def eventually(condition: Callable[[], bool]) -> None:
    deadline = now() + PATIENCE
    while not condition():
        assert now() < deadline


CALLS: dict[str, Callable[[Any, str], Any]] = {
    "app": lambda db, tenant: db.app("shop").buy({"by": {"café": tenant}, "n": now()}),
    "partition": lambda db, tenant: db.call("f", keyspace="box", partition=tenant),
    "get": lambda db, tenant: db.table("box:t").get((tenant, now())),
    "update": lambda db, tenant: db.table("box:t").update((tenant, now()), {}),
}


@pytest.mark.parametrize("kind", CALLS)
def test_calls_follow_the_lease_of_their_partition(cluster: Cluster, connect: Connect, kind: str) -> None:
    client = connect([cluster.serve(store) for store in (1, 2, 3)])

    def receivers() -> list[int]:
        return [client.result(CALLS[kind](client.db, tenant)) for tenant in ("@a", "@b", "@c")]

    eventually(lambda: receivers() == [1, 2, 3])
    assert receivers() == [1, 2, 3]
    cluster.leaseholders["@b"] = 3
    assert receivers() == [1, 2, 3]
    assert receivers() == [1, 3, 3]
    assert cluster.probes() == 2


def test_a_new_partition_goes_where_the_last_one_of_its_keyspace_was(cluster: Cluster, connect: Connect) -> None:
    client = connect([cluster.serve(1), cluster.serve(2)])
    eventually(lambda: client.buy("@b") == 2)
    assert client.result(client.db.table("shop:t").get("@c")) == 2
    assert client.result(client.db.table("other:t").get("@c")) == 1


def test_only_one_attempt_goes_to_a_dead_leaseholder(cluster: Cluster, connect: Connect) -> None:
    client = connect([cluster.serve(1), cluster.serve(2)])
    eventually(lambda: client.buy("@b") == 2)
    cluster.dead.add(2)  # The other node can still reach it, and goes on naming it.
    cluster.received.clear()
    assert [client.buy("@b") for _ in range(3)] == [1, 1, 1]
    stores, _, keys = zip(*(request for request in cluster.received if request[1] != PROBE), strict=True)
    assert stores == (2, 1, 1, 1)
    assert keys[0] and keys[0] == keys[1]

    cluster.dead.clear()
    client.db._transport.pool.nodes.hints._probe_after = 0
    eventually(lambda: client.buy("@b") == 2)


def test_no_call_waits_for_a_silent_url(cluster: Cluster, connect: Connect) -> None:
    silent = cluster.enter_context(socket.create_server(("127.0.0.1", 0)))
    client = connect([cluster.serve(1), f"http://127.0.0.1:{silent.getsockname()[1]}", cluster.serve(2)])
    eventually(lambda: client.buy("@b") == 2)
    assert [client.buy("@c") for _ in range(3)] == [2, 1, 1]


@pytest.mark.parametrize("urls", [1, 3])
def test_a_load_balancer_gets_one_request_for_each_call(cluster: Cluster, connect: Connect, urls: int) -> None:
    client = connect([cluster.serve(1, 2, 3) for _ in range(urls)])
    for tenant in ["@a", "@b", "@c", "@c"] * 5:
        assert client.buy(tenant) in (1, 2, 3)
    assert sum(path != PROBE for _, path, _ in cluster.received) == 20
    assert cluster.probes() < urls


def test_nodes_without_hints_keep_their_clients(cluster: Cluster, connect: Connect) -> None:
    cluster.names_stores = False
    client = connect([cluster.serve(1), cluster.serve(2)])
    assert [client.buy("@b") for _ in range(3)] == [1, 1, 1]
    assert cluster.probes() == 0


def test_hints_are_bounded() -> None:
    hints = Hints(["url"])
    for partition in range(25_000):
        hints.learn("url", home_of("box", partition), {"Locus-Store": "1"})
    assert len(hints._leaseholders) <= 10_001
    assert hints.url_of(home_of("box", 0)) == "url"
