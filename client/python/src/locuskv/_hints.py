"""Remembers where the leaseholders are. This module performs no I/O.

Every node serves every request, so a hint that is missing or wrong only costs a hop inside the cluster. For the same
reason the methods take no lock.
"""

import math
from collections.abc import Mapping

Home = tuple[object, ...]
"""The keys under which the hint for a request is kept, in the order in which they are looked up."""

_MAX_HINTS = 10_000  # The client forgets all of them when it has this many.
_PROBE_PERIOD = 10  # seconds


def home_of(name: str, *key: object) -> Home:
    """Returns the home of a key in a keyspace, an app or a table. The first value of a key is its partition."""
    keyspace = name.partition(":")[0]
    return hash((keyspace, repr(key[:1]))), keyspace  # A hash is short even if the partition is long.


class Hints:
    def __init__(self, urls: list[str]) -> None:
        # The store that has last answered at each URL. Behind a load balancer it varies.
        self.stores: dict[str, str | None] = dict.fromkeys(urls)
        self._leaseholders: dict[object, str | None] = {}
        self._probe_after = -math.inf

    def url_of(self, home: Home) -> str | None:
        """Returns the URL of the leaseholder of a partition, or else of the last one in its keyspace, if known."""
        for key in home:
            if store := self._leaseholders.get(key):
                return next((url for url, known in self.stores.items() if known == store), None)
        return None

    def learn(self, url: str, home: Home, headers: Mapping[str, str]) -> None:
        """Reads a successful response. Nodes of earlier releases name no store."""
        store = self.stores[url] = headers.get("Locus-Store")
        if len(self._leaseholders) >= _MAX_HINTS:
            self._leaseholders.clear()
        for key in home:
            self._leaseholders[key] = headers.get("Locus-Leaseholder", store)

    def to_probe(self, leaseholder: str, now: float) -> list[str]:
        """Returns the URLs that should be asked for their stores, in search of a leaseholder."""
        if now < self._probe_after or leaseholder in self.stores.values():
            return []
        self._probe_after = now + _PROBE_PERIOD
        return [url for url, store in self.stores.items() if store is None]
