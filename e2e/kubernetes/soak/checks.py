"""The rules that a run must keep, without any I/O. A violation is an AssertionError."""

import hashlib
import math
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import pairwise

NUMBER_BYTES = 8
# After the last restart, caches fill and backups expire for this long.
SETTLING_SECONDS = 10 * 60
TREND_SECONDS_MIN = 30 * 60
SAMPLE_GAP_SECONDS_MAX = 120
# A broker hands over no leadership that is younger than a minute, so leaders still move for this long after a restart.
REBALANCING_SECONDS = 120
HANDOVER_SECONDS = 1
HANDOVER = re.compile(r"(\S+ \S+) \[INF\] handing over stream leadership .* stream=(?:KV_|OBJ_)?(\S+) .*leads more than its share")

# Pairs of a time and a value.
Series = list[tuple[float, float]]


class NotChecked(Exception):
    """The run allows no verdict."""


@dataclass(frozen=True)
class Payloads:
    """A workload's messages, numbered from 1. They are incompressible, and each can be checked by itself."""

    name: str
    size: int

    def encode(self, number: int) -> bytes:
        return number.to_bytes(NUMBER_BYTES) + hashlib.shake_128(f"{self.name} {number}".encode()).digest(self.size - NUMBER_BYTES)

    def decode(self, data: bytes | None) -> int:
        number = int.from_bytes((data or b"")[:NUMBER_BYTES])
        assert data == self.encode(number), f"{self.name}: message {number} is corrupt"
        return number


def check_stored(numbers: Sequence[int], required: Iterable[int], sent: int) -> None:
    """A stream holds the required messages, once and in order, and none that was not sent."""
    for earlier, later in pairwise(numbers):
        assert earlier < later, f"message {later} is stored after {earlier}"
    assert not numbers or numbers[-1] <= sent, f"message {numbers[-1]} was never sent"
    lost = sorted(set(required) - set(numbers))
    assert not lost, f"{len(lost)} acknowledged messages are lost, first {lost[:10]}"


class Deliveries:
    """At-least-once delivery. With `keys`, message N has the key N % keys, and must wait until the one before it is settled."""

    def __init__(self, keys: int | None = None) -> None:
        self.keys = keys
        self.repeats = 0
        # Every message up to this one is settled.
        self.floor = 0
        self._above_floor: set[int] = set()

    def _is_settled(self, number: int) -> bool:
        return number <= self.floor or number in self._above_floor

    def receive(self, number: int) -> None:
        if self.keys:
            assert self._is_settled(number - self.keys), f"message {number} arrived before {number - self.keys} was settled"
        self.repeats += self._is_settled(number)

    def settle(self, number: int) -> None:
        if number > self.floor:
            self._above_floor.add(number)
        while self.floor + 1 in self._above_floor:
            self.floor += 1
            self._above_floor.remove(self.floor)


@dataclass(frozen=True)
class Symptom:
    """One observation of a firing alert, a client's error, a failed backup or a container's exit."""

    name: str
    time: float
    labels: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Effect:
    """Symptoms with this name and these labels may appear during a disruption, and for `linger` seconds after it."""

    name: str
    linger: float = 0
    labels: Mapping[str, str] = field(default_factory=dict)


@dataclass
class Disruption:
    name: str
    effects: Sequence[Effect]
    start: float
    end: float = math.inf

    def explains(self, symptom: Symptom) -> bool:
        return any(
            it.name == symptom.name and it.labels.items() <= symptom.labels.items() and self.start <= symptom.time <= self.end + it.linger
            for it in self.effects
        )


def rebalancings(broker_logs: Iterable[str], last_restart: float, request_seconds: float) -> list[Disruption]:
    """The logged handovers that even out the leaders after restarts. Each may fail a request of that stream's workload."""
    found = []
    for logged, stream in (match for log in broker_logs for match in HANDOVER.findall(log)):
        time = datetime.strptime(logged, "%Y/%m/%d %H:%M:%S.%f").replace(tzinfo=UTC).timestamp()
        if time <= last_restart + REBALANCING_SECONDS:
            effect = Effect("ClientError", request_seconds, {"workload": stream.lower()})
            found.append(Disruption(f"rebalance {stream}", [effect], time, time + HANDOVER_SECONDS))
    return found


def check_causes(symptoms: Iterable[Symptom], disruptions: Sequence[Disruption]) -> str:
    explained, unexplained = set(), set()
    for symptom in symptoms:
        if cause := next((it for it in reversed(disruptions) if it.explains(symptom)), None):
            explained.add(f"{symptom.name} ({cause.name})")
        else:
            unexplained.add(f"{symptom.name} {symptom.labels}")
    assert not unexplained, f"no cause for {'; '.join(sorted(unexplained))}"
    return ", ".join(sorted(explained)) or "none occurred"


def check_proofs(job_logs: Iterable[str]) -> None:
    """No disruption excuses a backup that does not restore. Only the log shows one if the Job's next attempt succeeds."""
    failures = [line for text in job_logs for line in text.splitlines() if "does not restore" in line]
    assert not failures, "; ".join(failures)


def check_observed(what: str, times: Iterable[float], start: float, end: float) -> None:
    gap = max(later - earlier for earlier, later in pairwise([start, *(it for it in times if start <= it <= end), end]))
    assert gap <= SAMPLE_GAP_SECONDS_MAX, f"{what} has no sample for {gap:.0f} s"


def check_level(lines: Mapping[str, Series], last_restart: float, end: float, tolerance: float) -> str:
    """Compares the minimum of the first and the last third of the settled time, because logs and caches rise and fall by design."""
    start = last_restart + SETTLING_SECONDS
    if end - start < TREND_SECONDS_MIN:
        needed = (SETTLING_SECONDS + TREND_SECONDS_MIN) // 60
        raise NotChecked(f"needs {needed} minutes without a restart, and the run had {max(0, end - last_restart) // 60:.0f}")
    third = (end - start) / 3
    levels = {}
    for name, series in sorted(lines.items()):
        # The others belong to pods that a restart replaced.
        if series[-1][0] > last_restart:
            check_observed(name, (time for time, _ in series), start, end)
            levels[name] = [min(value for time, value in series if at <= time <= at + third) for at in (start, end - third)]
    assert levels, "nothing was measured"
    figures = ", ".join(f"{name} {first:.0f} to {last:.0f}" for name, (first, last) in levels.items())
    summary = f"{figures} in {2 * third / 60:.0f} minutes; the tolerance is {tolerance:g}"
    assert all(last - first <= tolerance for first, last in levels.values()), summary
    return summary
