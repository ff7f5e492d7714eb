"""A small shop on the HTTP API of Locus, with Python's standard library alone.

It takes orders in transactions, counts the sales in a follower that can be stopped and resumed, and reports the
revenue with a join. Usage: python3 shop.py [URL]. LOCUS_TOKEN is sent as the token if it is set.
"""

import contextlib
import http.client
import json
import os
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Generator, Iterable, Iterator
from typing import Any

URL = sys.argv[1] if len(sys.argv) > 1 else "http://localhost:27400"
PRODUCTS, ORDERS, SALES = "shop-products", "shop-orders", "shop-sales"
TEMPORARY = (429, 503, 504)
TIMEOUT_SECONDS = 60  # an idle watch has a heartbeat every 15 s


class LocusError(Exception):
    """An error that the node has reported."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(f"{status}: {message}")
        self.status = status


def send(method: str, path: str, body: object, headers: dict[str, str]) -> http.client.HTTPResponse:
    """Send a request, and return the response before its body is read."""
    if token := os.environ.get("LOCUS_TOKEN"):
        headers = {**headers, "Authorization": f"Bearer {token}"}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"{URL}/v1/{path}", data, headers, method=method)
    try:
        response: http.client.HTTPResponse = urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS)
    except urllib.error.HTTPError as error:
        raise LocusError(error.code, error.read().decode().strip()) from None
    return response


def call(method: str, path: str, body: object = None) -> Any:
    """Send a request, and return its decoded response."""
    with send(method, path, body, {"Content-Type": "application/json"}) as response:
        return json.loads(response.read() or "null")


def parse_events(lines: Iterable[bytes]) -> Iterator[dict[str, str]]:
    """Yield the fields of each complete event. A comment has a field without a name."""
    event: dict[str, str] = {}
    for line in lines:
        if line == b"\n":
            yield event
            event = {}
        elif line.endswith(b"\n"):
            name, _, value = line[:-1].decode().partition(": ")
            event[name] = value


def watch(keyspace: str, last_id: str, **options: str) -> Generator[tuple[str, str, Any], None, None]:
    """Yield the name, ID and data of each event after last_id, and reconnect whenever the stream breaks."""
    path = f"watch/{keyspace}?{urllib.parse.urlencode(options)}"
    while True:
        try:
            with send("GET", path, None, {"Accept": "text/event-stream", "Last-Event-ID": last_id}) as response:
                for event in parse_events(response):
                    if "event" not in event:
                        continue
                    data = json.loads(event["data"])
                    if event["event"] == "failure":
                        raise LocusError(data["status"], data["message"])
                    last_id = event["id"]
                    yield event["event"], last_id, data
        except (LocusError, OSError, http.client.HTTPException) as error:
            if isinstance(error, LocusError) and error.status not in TEMPORARY:
                raise
            print(f"reconnecting: {error}", file=sys.stderr)
        time.sleep(0.25)


def put(keyspace: str, key: str, value: object) -> dict[str, str]:
    """Return the operation that writes a value as JSON."""
    return {"op": "put", "keyspace": keyspace, "key": key, "value": json.dumps(value)}


def unchanged(keyspace: str, key: str, record: dict[str, str] | None) -> dict[str, object]:
    """Return the condition that nobody has written a key since its record was read."""
    test: dict[str, object] = {"timestamp": record["timestamp"]} if record else {"exists": False}
    return {"keyspace": keyspace, "key": key, **test}


def order(number: int, product: str, quantity: int) -> None:
    """Take the goods from the stock and record the order, both or neither."""
    while True:
        (record,) = call("POST", f"get/{PRODUCTS}", {"keys": [product]})["records"]
        item = json.loads(record["value"])
        if item["stock"] < quantity:
            print(f"order {number}: not enough {product}")
            return
        item["stock"] -= quantity
        key, placed = str(number), {"product": product, "quantity": quantity}
        transaction = {
            "if": [unchanged(PRODUCTS, product, record), unchanged(ORDERS, key, None)],
            "then": [put(PRODUCTS, product, item), put(ORDERS, key, placed)],
            "else": [{"op": "get", "keyspace": ORDERS, "key": key}],
        }
        outcome = call("POST", "txn", transaction)
        if outcome["succeeded"] or outcome["results"][0]:  # an order that exists is not placed twice
            print(f"order {number}: {quantity} {product}")
            return


def count_sales() -> None:
    """Add the orders that have not been counted yet to the sales.

    Each total is written together with the ID of its event, so an order counts once wherever this function is stopped.
    """
    now = call("POST", f"query/{ORDERS}")["timestamp"]
    (cursor,) = call("POST", f"get/{SALES}", {"keys": ["cursor"]})["records"]
    last_id = json.loads(cursor["value"]) if cursor else ""
    counted = 0
    with contextlib.closing(watch(ORDERS, last_id, existing="true", resolved="100ms")) as events:
        for name, event_id, data in events:
            if name == "resolved" and data["timestamp"] >= now:
                break
            if name != "put":
                continue
            placed = json.loads(data["value"])
            key = "sold/" + placed["product"]
            (sold,) = call("POST", f"get/{SALES}", {"keys": [key]})["records"]
            total = placed["quantity"] + (int(sold["value"]) if sold else 0)
            writes = [put(SALES, key, total), put(SALES, "cursor", event_id)]
            outcome = call("POST", "txn", {"if": [unchanged(SALES, "cursor", cursor)], "then": writes})
            if not outcome["succeeded"]:
                raise RuntimeError("another process is counting the sales")
            cursor = {"timestamp": outcome["timestamp"]}
            counted += 1
    print(f"counted {counted} new orders")


def report(products: list[str]) -> None:
    """Print the sales of each product, and the revenue of each category."""
    sales = call("POST", f"get/{SALES}", {"keys": [f"sold/{product}" for product in products]})["records"]
    print("sold:", ", ".join(f"{sold['value']} {product}" for product, sold in zip(products, sales, strict=True)))
    query = {
        "joins": [{"keyspace": PRODUCTS, "as": "p", "on": "product == p.key"}],
        "group_by": ["p.category"],
        "aggregates": ["sum(quantity * p.price) as revenue"],
        "by": "revenue",
    }
    for category, revenue in call("POST", f"query/{ORDERS}", query)["rows"]:
        print(f"revenue of {category}: {revenue}")


def main() -> None:
    """Run the shop in three new keyspaces, and drop them at the end."""
    catalog = {
        "tea": {"category": "drinks", "price": 4, "stock": 10},
        "coffee": {"category": "drinks", "price": 7, "stock": 3},
        "mug": {"category": "dishes", "price": 9, "stock": 5},
    }
    with contextlib.ExitStack() as cleanup:
        for keyspace in (PRODUCTS, ORDERS, SALES):
            call("PUT", f"keyspaces/{keyspace}")
            cleanup.callback(call, "DELETE", f"keyspaces/{keyspace}")
        call("POST", "txn", {"then": [put(PRODUCTS, name, item) for name, item in catalog.items()]})
        order(1, "tea", 2)
        order(2, "coffee", 3)
        order(3, "mug", 1)
        count_sales()
        order(4, "coffee", 1)
        order(5, "tea", 5)
        order(6, "mug", 2)
        count_sales()
        report(list(catalog))


if __name__ == "__main__":
    main()
