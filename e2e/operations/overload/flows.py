"""Numbered messages, and the count and delay of those that arrive."""

import contextlib
import itertools
import os
import socket
import struct
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from weirkit import until

from protocols import Connection

# What a client raises when a broker refuses, closes or does not answer.
FAILURES = (OSError, AssertionError)
# Whether a message is a marker, and its number.
HEADER = struct.Struct("!?Q")
# With loopback's default, the kernel would hold much of a client's backlog.
SOCKET_BUFFER_BYTES = 256 * 1024


@dataclass
class Tally:
    """What one client should have received or stored, and what it did."""

    is_bystander: bool = True
    expected: int = 0
    arrived: int = 0
    worst_delay: float = 0.0
    error: str = ""

    @property
    def lost(self) -> int:
        return self.expected - self.arrived

    def record_arrival(self, due: float) -> None:
        self.arrived += 1
        self.worst_delay = max(self.worst_delay, time.monotonic() - due)


def schedule(per_second: float) -> Iterator[float]:
    """Yields each time that is due, once it has come. A caller that was held up catches up."""
    due = time.monotonic()
    while True:
        if (early := due - time.monotonic()) > 0:
            time.sleep(early)
        yield due
        due += 1 / per_second


def while_progressing(what: str, is_done: Callable[[], bool], progress: Callable[[], int]) -> None:
    """Waits for any length of time, but fails if `progress` stays the same until the deadline."""

    def await_change(before: int) -> None:
        until(what, lambda: is_done() or progress() != before, pause=0.1)

    while not is_done():
        await_change(progress())


class Feed:
    """A publisher on one subject."""

    def __init__(self, connection: Connection, subject: str, size: int) -> None:
        self.connection, self.subject = connection, subject
        self.filler = os.urandom(size - HEADER.size)
        self.due: list[float] = []
        self.subscribers: list[Subscriber] = []
        self.marker = 0

    def send(self, due: float) -> None:
        """The delay counts from `due`, so it includes the time for which the broker held the publisher back."""
        self.due.append(due)
        for subscriber in self.subscribers:
            subscriber.tally.expected += 1
        self.connection.publish(self.subject, HEADER.pack(False, len(self.due) - 1) + self.filler)

    def synchronize(self) -> None:
        """Repeats a marker until each subscriber that reads freely has it or is closed. An earlier message has then arrived or is lost."""
        self.marker += 1
        subscribers = [subscriber for subscriber in self.subscribers if subscriber.reads_freely.is_set()]

        def has_arrived() -> bool:
            if all(subscriber.marker == self.marker or subscriber.tally.error for subscriber in subscribers):
                return True
            self.connection.publish(self.subject, HEADER.pack(True, self.marker))
            return False

        while_progressing(f"a marker arrives on {self.subject}", has_arrived, lambda: sum(each.tally.arrived for each in subscribers))


class Subscriber:
    """Reads a feed on a thread of its own, and checks the order and content of its messages."""

    def __init__(self, connection: Connection, feed: Feed, tally: Tally) -> None:
        self.connection, self.feed, self.tally = connection, feed, tally
        self.marker = 0
        self.is_corrupt = False
        self.reads_freely = threading.Event()
        self.reads_freely.set()
        self._turns: Iterator[float] | None = None
        connection.subscribe(feed.subject)
        feed.subscribers.append(self)
        threading.Thread(target=self._read, daemon=True).start()

    def throttle(self, messages_per_second: float, count: int = 0) -> None:
        """Reads the next `count` messages at this rate. At a rate of 0 it stops until `reads_freely` is set."""
        for buffer in (socket.SO_RCVBUF, socket.SO_SNDBUF):
            self.connection.socket.setsockopt(socket.SOL_SOCKET, buffer, SOCKET_BUFFER_BYTES)
        self._turns = itertools.islice(schedule(messages_per_second), count) if messages_per_second else None
        self.reads_freely.clear()

    def _next_payload(self) -> bytes:
        """Silence is no error here. `Feed.synchronize` notices messages that do not arrive."""
        while True:
            with contextlib.suppress(TimeoutError):
                return self.connection.next_payload()

    def _read(self) -> None:
        last = -1
        try:
            while True:
                payload = self._next_payload()
                is_marker, number = HEADER.unpack_from(payload)
                if is_marker:
                    self.marker = number
                    continue
                if not last < number < len(self.feed.due) or payload[HEADER.size :] != self.feed.filler:
                    self.is_corrupt = True
                    continue
                last = number
                self.tally.record_arrival(self.feed.due[number])
                if self._turns is None:
                    self.reads_freely.wait()
                elif not self.reads_freely.is_set() and next(self._turns, None) is None:
                    self.reads_freely.set()
        except OSError as error:
            self.tally.error = str(error)
