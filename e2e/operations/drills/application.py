"""Clients that keep working in the background, as a Deployment does."""

import contextlib
import threading
from collections.abc import Callable

from weirkit import Client, Message

Step = Callable[[Client], object]
# Seconds between two steps, and before a reconnect.
PAUSE, RECONNECT_PAUSE = 0.1, 1
PULL = b'{"batch": 1, "expires": 1000000000}'


class Application(threading.Thread):
    """Repeats `step` on one connection, and reconnects after an error."""

    def __init__(self, connect: Callable[[], Client], step: Step, pause: float = PAUSE) -> None:
        super().__init__(daemon=True)
        self.connect, self.step, self.pause, self.stopped = connect, step, pause, threading.Event()
        self.start()

    def run(self) -> None:
        while not self.stopped.is_set():
            with contextlib.suppress(OSError, AssertionError):
                client = self.connect()
                with client.socket:
                    while not self.stopped.wait(self.pause):
                        self.step(client)
            self.stopped.wait(RECONNECT_PAUSE)

    def stop(self) -> None:
        self.stopped.set()


def publish(client: Client) -> None:
    client.call("orders.new", b"order")


def worker(respond: Callable[[Message], bytes | None]) -> Step:
    """Fetches one message, and sends the response, if there is one."""

    def step(client: Client) -> None:
        message = client.request("$JS.API.CONSUMER.MSG.NEXT.orders.billing", PULL)
        if message.reply and (response := respond(message)):
            client.publish(message.reply, response)

    return step


acknowledge = worker(lambda _: b"+ACK")
reject = worker(lambda _: b"-NAK")
