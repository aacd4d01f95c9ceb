"""What every scenario has around its overloaded party: streams, bystanders, and a record of what happened to them."""

import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial

from weirkit import until

import storing
from deployment import Deployment, Endpoint
from flows import FAILURES, Feed, Subscriber, Tally, schedule
from protocols import Connection
from storing import BUCKET

IDLE_CONNECTIONS = 200
TICK_BYTES, TICKS_PER_SECOND = 128, 20
WRITE_PAUSE_SECONDS = 0.1
# Each bystander sends this many messages in the state that the overloaded party has left.
FINAL_MESSAGES = 5


@dataclass
class Outcome:
    tallies: dict[str, Tally] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)
    deaths: list[str] = field(default_factory=list)
    # How far the overloaded party got.
    summary: str = ""
    # Whether the bystanders were there from the start of the overload to its end.
    is_measured: bool = False
    seconds: float = 0.0
    peak_mib: float = 0.0
    logs: str = ""


class Situation:
    def __init__(self, deployment: Deployment, outcome: Outcome) -> None:
        self.deployment, self.outcome = deployment, outcome
        self.scenario, self.home, self.remote = deployment.scenario, deployment.home, deployment.remote
        self.protocol = self.scenario.protocol
        self._feeds: list[Feed] = []
        self._bystanders: list[threading.Thread] = []
        self._is_over = threading.Event()

    @contextlib.contextmanager
    def step(self, name: str) -> Iterator[None]:
        """Records a failure and continues, so that one fault does not hide the next."""
        try:
            yield
        except FAILURES as error:
            self.outcome.problems.append(f"{name}: {error}".splitlines()[0])

    def spawn(self, name: str, work: Callable[[], None]) -> threading.Thread:
        def run() -> None:
            try:
                with self.step(name):
                    work()
            except Exception as error:
                self.outcome.problems.append(f"{name}: the test itself failed: {error!r}")
                raise

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        return thread

    def in_parallel(self, name: str, count: int, work: Callable[[int], None]) -> None:
        for thread in [self.spawn(f"{name} {number}", partial(work, number)) for number in range(count)]:
            thread.join()

    def tally(self, name: str, is_bystander: bool = True) -> Tally:
        return self.outcome.tallies.setdefault(name, Tally(is_bystander))

    def feed(self, connection: Connection, subject: str, size: int = 0) -> Feed:
        self._feeds.append(Feed(connection, subject, size or self.scenario.payload_bytes))
        return self._feeds[-1]

    def watch(self, name: str, feed: Feed, endpoint: Endpoint) -> None:
        """Adds a healthy subscriber."""
        Subscriber(endpoint.connect(self.protocol), feed, self.tally(name))
        feed.synchronize()

    def create_streams(self, bucket_storage: str = "file", **orders_settings: object) -> None:
        owner, neighbour = self.home.requester(), self.home.as_user("other").requester()
        if self.scenario.is_clustered:
            probe = partial(storing.poll, owner, "$JS.API.STREAM.CREATE.PROBE", {"name": "PROBE", "num_replicas": 3})
            until("all members have joined", probe, storing.POLL_FAILURES)
            owner.call("$JS.API.STREAM.DELETE.PROBE")
        for client in (owner, neighbour):
            storing.create(client, "ORDERS", 1, **orders_settings)
            storing.await_stored(client, storing.subject("ORDERS", "new"))
        storing.create(owner, BUCKET, self.scenario.replicas, storage=bucket_storage, **storing.BUCKET_SETTINGS)
        writer = self.remote.requester()
        for key in storing.KEYS:
            storing.await_stored(writer, storing.subject(BUCKET, key))
        storing.create_consumer(owner, BUCKET, storing.DURABLE)

    @contextlib.contextmanager
    def bystanders(self) -> Iterator[None]:
        """They work throughout the block, and stay connected afterwards."""
        self._add_ticks("subscriber of another subject", self.remote, "feed.ticks", self.home)
        self._add_ticks("subscriber in the other direction", self.home, "back.ticks", self.remote)
        self._add_writer("writer of an existing key", self.remote, storing.subject(BUCKET, "bystander"))
        self._add_writer("writer to another stream", self.home, storing.subject("ORDERS", "new"))
        self._add_writer("writer in another account", self.home.as_user("other"), storing.subject("ORDERS", "new"))
        with self.step("idle connections"):
            for _ in range(IDLE_CONNECTIONS):
                self.deployment.cleanup.enter_context(self.home.requester().socket)
        try:
            yield
        finally:
            self._is_over.set()
            for thread in self._bystanders:
                thread.join()
            for feed in self._feeds:
                with self.step(f"publisher on {feed.subject}"):
                    feed.synchronize()
                    assert not any(each.is_corrupt for each in feed.subscribers), "messages arrived changed, twice or out of order"
        self.outcome.is_measured = True

    def _turns(self) -> Iterator[None]:
        while not self._is_over.is_set():
            yield
        yield from [None] * FINAL_MESSAGES

    def _add_ticks(self, name: str, source: Endpoint, subject: str, destination: Endpoint) -> None:
        def tick() -> None:
            for _, due in zip(self._turns(), schedule(TICKS_PER_SECOND), strict=False):
                feed.send(due)

        with self.step(name):
            feed = self.feed(source.connect(self.protocol), subject, TICK_BYTES)
            self.watch(name, feed, destination)
            self._bystanders.append(self.spawn(name, tick))

    def _add_writer(self, name: str, source: Endpoint, subject: str) -> None:
        def write() -> None:
            for _ in self._turns():
                tally.expected += 1
                started = time.monotonic()
                try:
                    client.call(subject, storing.VALUE)
                    tally.record_arrival(started)
                except AssertionError as refusal:
                    tally.error = str(refusal)
                time.sleep(WRITE_PAUSE_SECONDS)

        with self.step(name):
            client, tally = source.requester(self.protocol), self.tally(name)
            self._bystanders.append(self.spawn(name, write))
