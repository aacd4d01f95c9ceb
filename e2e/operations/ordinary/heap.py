"""Compares the heap of `weir-counted` with the memory that it has charged to its pool."""

import collections
import contextlib
import http.client
import re
import socket
import threading
from collections.abc import Callable
from typing import Self

from weirkit import DEADLINE, HOST, free_port

MIB = 1 << 20
# What a broker may hold beside its pool: the queues and the cache of the WAL, the queues to its peers, and the buffers of its threads.
# It is the same for every memory limit and size of workload, so anything uncharged that grows with the work exceeds it.
UNCHARGED_MIB_MAX = 48
SAMPLE_SECONDS = 0.15
# The two figures are not read at the same instant, so a difference counts only if so many samples in a row show it.
SAMPLES_IN_A_ROW = 3


class HeapWatch:
    """Samples one broker on a thread, for as long as it is entered."""

    def __init__(self, http_port: int, is_starting: Callable[[], bool]) -> None:
        self.http_port, self.heap_port, self.is_starting = http_port, free_port(), is_starting
        self.environment = {"WEIR_HEAP_PORT": str(self.heap_port)}
        # The largest difference; None until there are enough samples.
        self.uncharged_mib: float | None = None
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._watch)

    def _charged_bytes(self) -> float:
        if self.is_starting():
            raise ValueError("a stream is charged only once it is open")
        with contextlib.closing(http.client.HTTPConnection(HOST, self.http_port, timeout=DEADLINE)) as connection:
            connection.request("GET", "/metrics")
            page = connection.getresponse().read()
        found = re.search(rb"^weir_memory_used_bytes (\S+)$", page, re.MULTILINE)
        if not found:
            raise ValueError("the broker does not report its pool")
        # The broker charges resident memory that it cannot explain, which would hide an uncharged buffer.
        unexplained = re.search(rb'^weir_account_memory_bytes{account="\(process\)",purpose="caches"} (\S+)$', page, re.MULTILINE)
        return float(found[1]) - (float(unexplained[1]) if unexplained else 0)

    def _heap_bytes(self) -> int:
        with socket.create_connection((HOST, self.heap_port), DEADLINE) as connection, connection.makefile() as lines:
            return int(lines.readline())

    def _watch(self) -> None:
        latest: collections.deque[float] = collections.deque(maxlen=SAMPLES_IN_A_ROW)
        while not self._stop.wait(SAMPLE_SECONDS):
            try:
                before, charged, after = self._heap_bytes(), self._charged_bytes(), self._heap_bytes()
            except (OSError, ValueError, http.client.HTTPException):
                # The broker is starting or stopping.
                latest.clear()
                continue
            latest.append((min(before, after) - charged) / MIB)
            if len(latest) == SAMPLES_IN_A_ROW:
                self.uncharged_mib = max(self.uncharged_mib or 0.0, min(latest))

    def wait_for_samples(self) -> None:
        """Lets it see the state that the workload has left."""
        self._stop.wait((SAMPLES_IN_A_ROW + 2) * SAMPLE_SECONDS)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()


def verdict(watches: list[HeapWatch]) -> tuple[bool, str]:
    """Whether all brokers stayed within the limit, and the largest difference in words."""
    measured = [watch.uncharged_mib for watch in watches if watch.uncharged_mib is not None]
    if len(measured) < len(watches):
        return False, "the heap could not be sampled"
    return max(measured) <= UNCHARGED_MIB_MAX, f"{max(measured):.0f} MiB uncharged, of at most {UNCHARGED_MIB_MAX}"
