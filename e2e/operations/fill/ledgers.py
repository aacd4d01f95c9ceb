"""What the brokers have acknowledged for a stream and its consumers, and the checks that they still have it."""

import array
import base64
import collections
import functools
import itertools
import random
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from weirkit import DEADLINE
from weirkit.limited import MIB

from members import BROKERS, broker_name
from session import Delivery, Request, Session, api, require

DAY_NANOSECONDS = 24 * 3600 * 10**9
WINDOW_MESSAGES, WINDOW_BYTES = 4000, 4 * MIB
READER = "reader"
NO_MESSAGE = 10037
# A payload begins with its key and version, in so many digits each.
DIGITS = 8
UNKNOWN = -1
REPEATED_IDS = 100
FILLER = random.Random(0).randbytes(2 * MIB)


@dataclass
class Position:
    """A consumer's progress. An acknowledgement is confirmed only after the deliveries before it are committed."""

    delivered: int = 0
    acknowledged: set[int] = field(default_factory=set)

    def floor(self) -> int:
        return next(seq for seq in itertools.count() if seq + 1 not in self.acknowledged)


class Stream:
    """`home` is the broker of its only replica, or None for three. A `small` one is read without a consumer."""

    def __init__(self, account: str, name: str, home: int | None, small: bool = False) -> None:
        self.account, self.name, self.home, self.small = account, name, home, small
        self.consumers: dict[str, Position] = {}

    def create(self, session: Session, **settings: object) -> None:
        placement = {"num_replicas": BROKERS} if self.home is None else {"placement": {"tags": [broker_name(self.home)]}}
        session.ask(api(f"STREAM.CREATE.{self.name}", name=self.name, **placement, **settings))
        if not self.small:
            session.ask(self.consumer_request(READER, ack_policy="none"))

    def consumer_request(self, name: str, **settings: object) -> Request:
        return api(f"CONSUMER.CREATE.{self.name}.{name}", stream_name=self.name, config={"durable_name": name, **settings})

    def add_consumers(self, session: Session, count: int, **settings: object) -> list[str]:
        names = [f"c{len(self.consumers) + number}" for number in range(count)]
        requests = [self.consumer_request(name, ack_policy="explicit", ack_wait=DAY_NANOSECONDS, **settings) for name in names]
        answers = session.exchange(requests)
        self.consumers |= {name: Position() for name, answer in zip(names, answers, strict=True) if "error" not in answer}
        for request, answer in zip(requests, answers, strict=True):
            require(request, answer)
        return names

    def consume(self, session: Session, name: str, batch: int) -> int:
        """Acknowledges only the first and the last delivery, and returns how many there were."""
        deliveries, position = session.pull(self.name, name, batch), self.consumers[name]
        for message in deliveries[:1] + deliveries[1:][-1:]:
            session.ask(Request(message.reply, b"+ACK"))
            position.acknowledged.add(seq := Delivery.of(message).stream_seq)
            position.delivered = max(position.delivered, seq)
        return len(deliveries)

    def verify(self, session: Session) -> None:
        if not self.consumers:
            return
        infos = {info["name"]: info for info in session.pages(f"CONSUMER.LIST.{self.name}", "consumers")}
        for name, position in self.consumers.items():
            assert name in infos, f"{self.name} has lost the consumer {name}"
            delivered = infos[name]["delivered"]["stream_seq"]
            found = delivered, infos[name]["ack_floor"]["stream_seq"], infos[name]["num_ack_pending"]
            expected = max(delivered, position.delivered), position.floor(), delivered - len(position.acknowledged)
            assert found == expected, (
                f"{self.name}.{name}: the last delivery, the ack floor and the pending count are {found}, not {expected}"
            )

    def read(self, session: Session) -> Iterator[tuple[int, str, bytes]]:
        """The sequence, subject and payload of each message, from the leader."""
        return self._get_each(session) if self.small else self._pull_all(session)

    def _get_each(self, session: Session) -> Iterator[tuple[int, str, bytes]]:
        seq = 0
        while True:
            request = api(f"STREAM.MSG.GET.{self.name}", seq=seq + 1, next_by_subj=">")
            [answer] = session.exchange([request])
            if answer.get("error", {}).get("err_code") == NO_MESSAGE:
                return
            require(request, answer)
            seq = answer["message"]["seq"]
            yield seq, answer["message"]["subject"], base64.b64decode(answer["message"]["data"])

    def _pull_all(self, session: Session) -> Iterator[tuple[int, str, bytes]]:
        """A leader change can lose or repeat deliveries. The reader is then set back to where it was."""
        left = session.ask(api(f"STREAM.INFO.{self.name}"))["state"]["messages"]
        seq, deadline = 0, time.monotonic() + DEADLINE
        while left:
            assert time.monotonic() < deadline, f"{self.name} delivers nothing after sequence {seq}, although {left} messages remain"
            expected = session.ask(api(f"CONSUMER.RESET.{self.name}.{READER}", seq=seq + 1))["delivered"]["consumer_seq"] + 1
            is_in_order = True
            while left and is_in_order:
                deliveries = session.pull(self.name, READER, min(left, WINDOW_MESSAGES), max_bytes=WINDOW_BYTES)
                is_in_order = bool(deliveries)
                for message in deliveries:
                    delivery = Delivery.of(message)
                    if not (is_in_order := delivery.consumer_seq == expected and delivery.stream_seq > seq):
                        break
                    seq, left, expected, deadline = delivery.stream_seq, left - 1, expected + 1, time.monotonic() + DEADLINE
                    yield seq, message.subject, message.payload


@dataclass(frozen=True)
class Shape:
    """Without `key_bytes`, all messages have one subject. Without `history`, none is replaced."""

    value_bytes: int = 32
    key_bytes: int = 0
    history: int = 0
    id_bytes: int = 0
    storage: str = "file"


class Written(Stream):
    """A stream or bucket whose payloads follow from a key and a version."""

    def __init__(self, account: str, name: str, home: int | None, shape: Shape, small: bool = False) -> None:
        super().__init__(account, name, home, small)
        self.shape = shape
        # Keys below `complete` have their whole history, so overwriting them adds nothing.
        self.offered = self.complete = self.version = 0
        # By sequence, for each acknowledged message.
        self._keys, self._versions = array.array("i"), array.array("i")
        # The keys of the stream's messages at the last check.
        self.found = array.array("i")

    def create(self, session: Session, **settings: object) -> None:
        if self.shape.history:
            settings |= {"max_msgs_per_subject": self.shape.history, "discard": "new", "allow_direct": True, "deny_delete": True}
        if self.shape.id_bytes:
            settings = {"duplicate_window": DAY_NANOSECONDS} | settings
        super().create(session, subjects=[f"{self.name}.>"], storage=self.shape.storage, **settings)

    def subject(self, key: int) -> str:
        return f"{self.name}.{key:0{self.shape.key_bytes}}" if self.shape.key_bytes else f"{self.name}.all"

    def payload(self, key: int, version: int) -> bytes:
        start = (key + version * 7919) % MIB
        return b"%0*d%0*d" % (DIGITS, key, DIGITS, version) + FILLER[start : start + self.shape.value_bytes - 2 * DIGITS]

    def _request(self, key: int, version: int) -> Request:
        return Request(self.subject(key), self.payload(key, version), f"{key:0{self.shape.id_bytes}}" if self.shape.id_bytes else "")

    def write(self, session: Session, keys: Iterable[int]) -> None:
        """Stores a new version of these keys."""
        self.version += 1
        size = self.shape.value_bytes + self.shape.key_bytes + self.shape.id_bytes
        for window in itertools.batched(keys, min(WINDOW_MESSAGES, WINDOW_BYTES // size), strict=False):
            requests = [self._request(key, self.version) for key in window]
            answers = session.exchange(requests)
            for key, answer in zip(window, answers, strict=True):
                if "error" not in answer:
                    self._record(answer["seq"], key)
            for request, answer in zip(requests, answers, strict=True):
                require(request, answer)

    def _record(self, seq: int, key: int) -> None:
        while len(self._keys) <= seq:
            self._keys.append(UNKNOWN)
            self._versions.append(UNKNOWN)
        assert self._keys[seq] == UNKNOWN, f"{self.name} has acknowledged sequence {seq} twice"
        self._keys[seq], self._versions[seq] = key, self.version

    def add(self, session: Session, count: int) -> None:
        keys = range(self.offered, self.offered + count)
        self.offered = keys.stop
        for _ in range(self.shape.history or 1):
            self.write(session, keys)
        self.complete = keys.stop

    def overwrite(self, session: Session) -> None:
        if self.shape.history:
            self.write(session, range(self.complete))

    def key_of(self, seq: int, subject: str, payload: bytes) -> int:
        """Checks that a message is one that was sent."""
        key, version = int(payload[:DIGITS]), int(payload[DIGITS : 2 * DIGITS])
        is_intact = (
            key < self.offered and version <= self.version and subject == self.subject(key) and payload == self.payload(key, version)
        )
        assert is_intact, f"message {seq} of {self.name} was never sent: {subject[:80]} {payload[:40]!r}"
        return key

    def verify(self, session: Session) -> None:
        """An acknowledged message must be there, unless its key has a whole history of later ones."""
        self.found = array.array("i")
        is_present = bytearray(len(self._keys))
        counts, oldest = array.array("i", [0]) * self.offered, array.array("i", [0]) * self.offered
        for seq, subject, payload in self.read(session):
            key = self.key_of(seq, subject, payload)
            if seq < len(self._keys) and self._keys[seq] != UNKNOWN:
                is_same = self._keys[seq] == key and self._versions[seq] == int(payload[DIGITS : 2 * DIGITS])
                assert is_same, f"message {seq} of {self.name} is not the one that was acknowledged"
                is_present[seq] = True
            self.found.append(key)
            counts[key] += 1
            oldest[key] = oldest[key] or seq
        history = self.shape.history
        assert not history or max(counts, default=0) <= history, f"{self.name} has more than {history} values of a key"
        lost = [
            seq
            for seq, key in enumerate(self._keys)
            if key != UNKNOWN and not is_present[seq] and not (history and counts[key] == history and oldest[key] > seq)
        ]
        assert not lost, f"{self.name} has lost {len(lost)} acknowledged messages, the first at sequence {lost[0]}"
        self._verify_ids(session)
        super().verify(session)

    def _verify_ids(self, session: Session) -> None:
        if not self.shape.id_bytes:
            return
        seqs = [seq for seq in range(1, len(self._keys), 1 + len(self._keys) // REPEATED_IDS) if self._keys[seq] != UNKNOWN]
        answers = session.exchange([self._request(self._keys[seq], self._versions[seq]) for seq in seqs])
        for seq, answer in zip(seqs, answers, strict=True):
            assert answer.get("duplicate") and answer["seq"] == seq, f"{self.name} has forgotten the ID of message {seq}: {answer}"


class Copy(Stream):
    """A mirror of one stream, or a stream with several sources. The origins replace no messages, and are checked first."""

    def __init__(self, name: str, home: int | None, origins: Sequence[Written]) -> None:
        super().__init__(origins[0].account, name, home)
        self.origins = {origin.name: origin for origin in origins}
        self._copied = 0

    def create(self, session: Session, **settings: object) -> None:
        names = [{"name": name} for name in self.origins]
        super().create(session, **settings, **({"mirror": names[0]} if len(names) == 1 else {"sources": names}))

    def has_ended(self, session: Session) -> bool:
        """Whether it has all that its origins have, or reports why it has stopped."""
        info, *origins = session.exchange([api(f"STREAM.INFO.{name}") for name in (self.name, *self.origins)])
        has_error = any(link.get("error") for link in info.get("sources") or [info["mirror"]])
        return has_error or bool(info["state"]["messages"] >= sum(origin["state"]["messages"] for origin in origins))

    def verify(self, session: Session) -> None:
        """It must have the beginning of each origin, and at least what it had at the last check."""
        copied = collections.defaultdict[str, array.array[int]](functools.partial(array.array, "i"))
        for seq, subject, payload in self.read(session):
            origin = self.origins[subject.partition(".")[0]]
            copied[origin.name].append(origin.key_of(seq, subject, payload))
        for name, keys in copied.items():
            assert keys == self.origins[name].found[: len(keys)], f"{self.name} has skipped, repeated or reordered messages of {name}"
        total = sum(map(len, copied.values()))
        assert total >= self._copied, f"{self.name} had {self._copied} messages, and now has {total}"
        self._copied = total
