"""A fake node, whose requests a test receives and answers one by one."""

import json
import queue
import threading
from collections.abc import Iterator
from concurrent.futures import Future
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import pytest

PATIENCE = 30  # seconds; only a failing test waits for this long


@dataclass
class Call:
    handler: BaseHTTPRequestHandler
    body: bytes
    done: Future[None] = field(default_factory=Future)

    def json(self) -> Any:
        return json.loads(self.body)

    def answer(self, value: object = None, status: int = 200, header: str = 'ETag: "1"') -> None:
        body = json.dumps(value)
        headers = f"{header}\r\nDate: Thu, 01 Jan 1970 00:00:00 GMT\r\nContent-Length: {len(body)}"
        self.handler.wfile.write(f"HTTP/1.1 {status} X\r\n{headers}\r\n\r\n{body}".encode())
        self.done.set_result(None)

    def begin_events(self, text: str, headers: str = "") -> None:
        self.handler.wfile.write(f"HTTP/1.1 200 OK\r\nConnection: close\r\n{headers}\r\n{text}".encode())


class Node(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.calls = queue.Queue[Call]()

    def receive(self, part_of_path: str) -> Call:
        call = self.calls.get(timeout=PATIENCE)
        assert part_of_path in call.handler.path
        return call


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Node

    def do_GET(self) -> None:
        call = Call(self, self.rfile.read(int(self.headers.get("Content-Length", 0))))
        self.server.calls.put(call)
        call.done.result()

    do_POST = do_PUT = do_GET


@pytest.fixture
def node() -> Iterator[Node]:
    with Node() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()
