"""Lets the transactions of one client take turns at a read that has caused a conflict.

With backoff alone, a caller that has just committed keeps overtaking those that are pausing. Correctness does not
depend on the turns, so a race between threads, or a wait that times out, costs only another conflict.
"""

from dataclasses import dataclass, field
from weakref import WeakValueDictionary

from .. import _tasks as runtime
from .. import _wire as wire


@dataclass
class _Line:
    losers: set[object] = field(default_factory=set)  # unfinished transactions; without any, nobody has to wait
    last: runtime.Event | None = None  # the end of the last turn


Lines = WeakValueDictionary[bytes, _Line]


class AsyncContender:
    """A transaction's place in the lines. It takes at most one turn in each run, which rules out deadlocks."""

    def __init__(self, lines: Lines) -> None:
        self._lines = lines
        self._used: list[_Line] = []  # keeps them alive
        self._turn: runtime.Event | None = None

    def lost_at(self, operation: wire.Fields) -> None:
        line = self._lines.setdefault(_subject(operation), _Line())
        line.losers.add(self)
        self._used.append(line)

    async def wait_for_turn(self, operations: list[wire.Fields], seconds: float) -> None:
        for operation in operations if self._lines else ():
            if not self._turn and (line := self._lines.get(_subject(operation))) and line.losers:
                self._used.append(line)
                self._turn = runtime.Event()
                previous, line.last = line.last, self._turn
                if previous:
                    await runtime.wait(previous, seconds)

    def end_turn(self) -> None:
        if self._turn:
            self._turn.set()
        self._turn = None

    def close(self) -> None:
        self.end_turn()
        for line in self._used:
            line.losers.discard(self)


def _subject(operation: wire.Fields) -> bytes:
    return wire.dumps({name: given for name, given in operation.items() if name not in ("expect", "set")})
