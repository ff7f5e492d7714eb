"""Compares the client's rates of gets and puts with those of bare httpx requests, for one caller.

Usage: LOCUS_URL=http://127.0.0.1:27400 python tools/benchmark.py [SECONDS]

It needs an insecure node, and uses a temporary keyspace. The variants take turns in short rounds, so that changes in
the machine's load affect all of them alike. Rates and ratios are the medians of the rounds.
"""

import asyncio
import os
import random
import secrets
import sys
import time
from collections.abc import Awaitable, Callable
from statistics import median

import httpx

from locuskv import AsyncKeyspace, AsyncLocus, Keyspace, Locus

ROUNDS = 15
VALUE = b"x" * 100
COMPARISONS = [("get", "bare get"), ("put", "bare put with key"), ("put", "bare put")]


async def rate(operation: Callable[[], object], seconds: float) -> float:
    count, began = 0, time.perf_counter()
    while (elapsed := time.perf_counter() - began) < seconds:
        result = operation()
        if isinstance(result, Awaitable):
            result = await result
        if isinstance(result, httpx.Response):
            result.raise_for_status()
        count += 1
    return count / elapsed


async def compare(
    mode: str, keyspace: Keyspace | AsyncKeyspace, bare: httpx.Client | httpx.AsyncClient, node: str, seconds: float
) -> None:
    url = f"{node}/v1/kv/{keyspace.name}?key=k"
    variants: dict[str, Callable[[], object]] = {
        "get": lambda: keyspace.get("k"),
        "put": lambda: keyspace.put("k", VALUE),
        "bare get": lambda: bare.get(url),
        "bare put": lambda: bare.put(url, content=VALUE),
        "bare put with key": lambda: bare.put(url, content=VALUE, headers={"Idempotency-Key": secrets.token_hex(16)}),
    }
    turn, names = seconds / ROUNDS / len(variants), list(variants)
    rounds = []
    for _ in range(ROUNDS):
        random.shuffle(names)
        rounds.append({name: await rate(variants[name], turn) for name in names})
    for ours, theirs in COMPARISONS:
        ratios = [each[ours] / each[theirs] for each in rounds]
        print(
            f"{mode:5} {ours} {median(each[ours] for each in rounds):6.0f}/s",
            f"{theirs:17} {median(each[theirs] for each in rounds):6.0f}/s",
            f"ratio {median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})",
            sep="   ",
        )


async def main(seconds: float) -> None:
    node, name = os.environ["LOCUS_URL"].split(",")[0].rstrip("/"), f"benchmark-{secrets.token_hex(4)}"
    with Locus(node) as db, httpx.Client(trust_env=False) as bare:
        db.keyspace(name).create()
        try:
            db.keyspace(name).put("k", VALUE)
            await compare("sync", db.keyspace(name), bare, node, seconds / 2)
            async with AsyncLocus(node) as async_db, httpx.AsyncClient(trust_env=False) as async_bare:
                await compare("async", async_db.keyspace(name), async_bare, node, seconds / 2)
        finally:
            db.keyspace(name).drop()


if __name__ == "__main__":
    asyncio.run(main(float(sys.argv[1]) if len(sys.argv) > 1 else 60))
