"""A small account that must be served whatever happens to the others."""

import contextlib
import itertools
import threading
import time
from typing import Self

from weirkit import DEADLINE

from ledgers import Shape, Written
from members import BYSTANDER, Members
from session import Session, api

PAUSE_SECONDS = 0.2


class Bystander:
    """In each round it connects, publishes with an ID, overwrites a key, and reads the message with a new consumer.

    It waits for a leader, and changes to another broker if its own is killed. Any refusal is a failure.
    """

    def __init__(self, members: Members) -> None:
        self.members = members
        self.orders = Written(BYSTANDER, "orders", None, Shape(256, id_bytes=36))
        self.settings = Written(BYSTANDER, "settings", None, Shape(key_bytes=1, history=1), small=True)
        self.rounds = 0
        self.failure: Exception | None = None
        # Held during a round, so that the streams can be checked between two.
        self.lock = threading.Lock()
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._work)

    def __enter__(self) -> Self:
        session = self.members.session(BYSTANDER)
        self.orders.create(session)
        self.settings.create(session)
        self.settings.add(session, 1)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over.set()
        self._thread.join()

    def check(self) -> None:
        assert not self.failure, f"the bystander: {self.failure}"

    def await_round(self) -> None:
        """Waits for one that begins after this call."""
        goal = self.rounds + 2
        self.members.wait("the bystander has completed a round", lambda: self.failure or self.rounds >= goal)
        self.check()

    def _work(self) -> None:
        for turn in itertools.count():
            if self._is_over.wait(PAUSE_SECONDS):
                return
            if running := self.members.running():
                try:
                    with self.lock:
                        self._visit(running[turn % len(running)])
                except Exception as error:  # noqa: BLE001
                    self.failure = error
                    return

    def _visit(self, number: int) -> None:
        broker = self.members.brokers[number]
        process = broker.server.child

        def check() -> None:
            if self._is_over.is_set():
                raise InterruptedError

        try:
            session = Session(broker.server.port, BYSTANDER, check)
            with contextlib.closing(session.socket):
                self._round(session)
        except OSError:
            if broker.is_up and broker.server.child is process and not self._is_over.is_set():
                raise

    def _round(self, session: Session) -> None:
        self.orders.add(session, 1)
        self.settings.overwrite(session)
        key, deadline = self.orders.offered - 1, time.monotonic() + DEADLINE
        for attempt in itertools.count():
            name = f"visit-{key}-{attempt}"
            session.ask(self.orders.consumer_request(name, ack_policy="none", deliver_policy="last"))
            deliveries = session.pull(self.orders.name, name, 1)
            # A deletion that is repeated finds no consumer.
            session.exchange([api(f"CONSUMER.DELETE.{self.orders.name}.{name}")])
            if deliveries:
                break
            assert time.monotonic() < deadline, "its consumers deliver nothing"
        assert self.orders.key_of(0, deliveries[0].subject, deliveries[0].payload) == key, "it has read an old message"
        self.rounds += 1
