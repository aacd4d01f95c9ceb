"""Checks the journal that the workers of one process write."""

from collections import Counter
from pathlib import Path

# What a worker does with a message, and how often in a hundred.
REACTIONS = {"ack": 80, "nak": 8, "delay": 6, "silence": 3, "disconnect": 3}


class Journal:
    """The messages of a key are numbered from 1. A worker writes its reaction before it sends it."""

    def __init__(self, path: Path) -> None:
        self.acknowledged: set[tuple[str, int]] = set()
        self.reactions: Counter[str] = Counter()
        self.workers: set[str] = set()
        self.violations: list[str] = []
        # The line of each worker's last pull, and that of each message's first arrival.
        self._pulled: dict[str, int] = {}
        self._arrived: dict[tuple[str, int], int] = {}
        # The last line may be incomplete.
        for line, text in enumerate(path.read_text().split("\n")[:-1], 1):
            match text.split():
                case ["pull", worker]:
                    self._pulled[worker] = line
                case [reaction, worker, key, number] if reaction in REACTIONS:
                    self._receive(line, reaction, worker, key, int(number))

    def _receive(self, line: int, reaction: str, worker: str, key: str, number: int) -> None:
        if number > 1 and (key, number - 1) not in self.acknowledged:
            self.violations.append(f"line {line}: {key} {number} arrived before its predecessor was acknowledged")
        # A redelivery may be overtaken on its way to the worker, but it was not sent before the worker's pull.
        if self._arrived.get((key, number + 1), line) < self._pulled[worker]:
            self.violations.append(f"line {line}: {key} {number} was sent after its successor had arrived")
        self._arrived.setdefault((key, number), line)
        self.reactions[reaction] += 1
        self.workers.add(worker)
        if reaction == "ack":
            self.acknowledged.add((key, number))
