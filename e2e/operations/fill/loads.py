"""The kinds of state. Each is a generator that adds about 1 MiB to a broker for each item that it yields."""

import contextlib
import itertools
import random
from collections.abc import Callable, Iterator
from typing import NamedTuple

from weirkit.limited import MIB

from ledgers import Copy, Shape, Stream, Written
from members import BROKERS, FULL_SHARE, Members
from session import Refused, Session

MEGABYTE = 1_000_000
# Rough costs in memory. They only keep the kinds in proportion.
KEY_BYTES, ID_BYTES, PENDING_BYTES, CONSUMER_BYTES, STREAM_BYTES = 150, 100, 150, 8 << 10, 128 << 10
CONSUMERS_PER_STREAM = 500
LARGE_BUCKETS, LARGE_KEYS = 10, 4
CONNECTIONS_MAX, CONNECTIONS_PER_MIB, SUBSCRIPTIONS = 9000, 150, 10


class Crowd:
    """Idle connections with subscriptions, spread over the brokers."""

    def __init__(self) -> None:
        self.accounts: list[str] = []
        self._open: dict[int, Session] = {}

    def _connect(self, members: Members, number: int, account: str) -> None:
        session = Session(members.brokers[number % BROKERS].server.port, account, members.check)
        with contextlib.ExitStack() as attempt:
            attempt.callback(session.socket.close)
            for topic in range(SUBSCRIPTIONS):
                session.subscribe(f"device.{number}.topic.{topic}")
            session.flush()
            attempt.pop_all()
        self._open[number] = session

    def add(self, members: Members, account: str) -> None:
        self._connect(members, len(self.accounts), account)
        self.accounts.append(account)

    def reconnect(self, members: Members) -> int:
        """Replaces the connections that have ended. Returns how many are refused, as a full account's may be."""
        for number, session in list(self._open.items()):
            try:
                session.flush()
            except OSError:
                self._open.pop(number).socket.close()
        for number, account in enumerate(self.accounts):
            if number not in self._open:
                with contextlib.suppress(Refused):
                    self._connect(members, number, account)
        return len(self.accounts) - len(self._open)

    def close(self) -> None:
        while self._open:
            self._open.popitem()[1].socket.close()


class Part(NamedTuple):
    """One kind of state in a mix. `home` is the broker of its streams' only replicas, or None for three."""

    kind: str
    weight: int
    account: str
    home: int | None

    def __str__(self) -> str:
        return f"{self.kind}:{self.weight}:{self.account}:{'R3' if self.home is None else 'R1'}"


class Load:
    """Creates the streams of one part, and adds them to `streams`."""

    def __init__(self, part: Part, name: str, chance: random.Random, members: Members, streams: list[Stream], crowd: Crowd) -> None:
        self.part, self.chance, self.members, self.streams, self.crowd = part, chance, members, streams, crowd
        self.session = members.session(part.account, chance.randrange(BROKERS))
        self._names = (f"{name}-{number}" for number in itertools.count())

    def stream(self, shape: Shape, small: bool = False) -> Written:
        stream = Written(self.part.account, next(self._names), self.part.home, shape, small)
        stream.create(self.session)
        self.streams.append(stream)
        return stream

    def copy(self, origins: list[Written]) -> None:
        stream = Copy(next(self._names), self.part.home, origins)
        stream.create(self.session)
        self.streams.append(stream)

    def grow(self, streams: list[Written], message_bytes: int) -> Iterator[None]:
        for stream in itertools.cycle(streams):
            stream.add(self.session, max(1, MIB // message_bytes))
            yield

    def spread(self, shape: Shape, message_bytes: int) -> Iterator[None]:
        """Over one stream or a few."""
        yield from self.grow([self.stream(shape) for _ in range(self.chance.choice((1, 1, 4)))], message_bytes)


def short_keys(load: Load) -> Iterator[None]:
    return load.spread(Shape(key_bytes=7, history=1), KEY_BYTES)


def long_keys(load: Load) -> Iterator[None]:
    key_bytes = load.chance.choice((200, 1000, 3000))
    return load.spread(Shape(key_bytes=key_bytes, history=1), KEY_BYTES + key_bytes)


def history(load: Load) -> Iterator[None]:
    values = load.chance.choice((2, 5))
    return load.spread(Shape(key_bytes=200, history=values), 2 * KEY_BYTES + 200)


def memory(load: Load) -> Iterator[None]:
    value_bytes = load.chance.choice((200, 16 << 10, MEGABYTE))
    return load.spread(Shape(value_bytes, key_bytes=7, history=1, storage="memory"), KEY_BYTES + value_bytes)


def ids(load: Load) -> Iterator[None]:
    id_bytes = load.chance.choice((36, 250))
    return load.spread(Shape(id_bytes=id_bytes), ID_BYTES + id_bytes)


def streams(load: Load) -> Iterator[None]:
    while True:
        for _ in range(MIB // STREAM_BYTES):
            load.stream(Shape(key_bytes=1, history=1), small=True).add(load.session, 1)
        yield


def consumers(load: Load) -> Iterator[None]:
    description = "x" * load.chance.choice((0, 1200))
    while True:
        stream = load.stream(Shape(), small=True)
        stream.add(load.session, 3)
        while len(stream.consumers) < CONSUMERS_PER_STREAM:
            for name in stream.add_consumers(load.session, MIB // CONSUMER_BYTES, description=description)[::16]:
                stream.consume(load.session, name, 3)
            yield


def pending(load: Load) -> Iterator[None]:
    """Workers that acknowledge next to nothing."""
    batch = MIB // PENDING_BYTES
    batches = load.chance.choice((1, 8))
    backlogs = [load.stream(Shape()) for _ in range(3)]
    for stream in backlogs:
        stream.add(load.session, batch * batches)
    for stream in itertools.cycle(backlogs):
        [name] = stream.add_consumers(load.session, 1, max_ack_pending=batch * batches)
        for _ in range(batches):
            # A full broker holds deliveries back without an error. A leader change can cut one pull short too.
            is_held_back = all(stream.consume(load.session, name, batch) < batch for _ in range(2))
            if is_held_back and load.members.pool_share() >= FULL_SHARE:
                raise Refused(f"{stream.name}.{name} gets no more deliveries")
            yield


def copied(load: Load, origin_count: int) -> Iterator[None]:
    key_bytes = load.chance.choice((7, 500))
    origins = [load.stream(Shape(key_bytes=key_bytes)) for _ in range(origin_count)]
    load.copy(origins)
    yield from load.grow(origins, 2 * (KEY_BYTES + key_bytes))


def connections(load: Load) -> Iterator[None]:
    """It ends before the descriptors do."""
    while len(load.crowd.accounts) < CONNECTIONS_MAX:
        for _ in range(CONNECTIONS_PER_MIB):
            load.crowd.add(load.members, load.part.account)
        yield


def large_buckets(load: Load) -> list[Written]:
    """Every mix has these. Their values are in files, so they fill the log but not the memory."""
    buckets = [load.stream(Shape(MEGABYTE, key_bytes=1, history=1)) for _ in range(LARGE_BUCKETS)]
    for bucket in buckets:
        bucket.add(load.session, LARGE_KEYS)
    return buckets


KINDS: dict[str, Callable[[Load], Iterator[None]]] = {
    "short-keys": short_keys,
    "long-keys": long_keys,
    "history": history,
    "memory": memory,
    "ids": ids,
    "streams": streams,
    "consumers": consumers,
    "pending": pending,
    "mirror": lambda load: copied(load, 1),
    "sources": lambda load: copied(load, load.chance.choice((2, 20))),
    "connections": connections,
}
# These end at another limit, and may leave the pool to the other parts.
BOUNDED_KINDS = ("memory", "connections")
