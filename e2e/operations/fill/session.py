"""A connection that sends many requests at once, and repeats those that a leader change has lost."""

import itertools
import json
import os
import time
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from weirkit import DEADLINE, HOST, Client, Message

PASSWORD = "secret"
INSUFFICIENT_MEMORY, INSUFFICIENT_RESOURCES, NO_PEERS = 10028, 10023, 10005
TEMPORARY_STATUSES = (429, 503)
# A request without an answer for this long is sent again.
SILENCE_SECONDS = 5.0
RETRY_SECONDS = 0.1


class Refused(Exception):
    """A broker has no memory for something."""


class StoreFull(Refused):
    """Memory streams have reached `max_memory_store`. In a cluster, that can leave most of the pool free."""


class Request(NamedTuple):
    subject: str
    payload: bytes = b""
    message_id: str = ""

    def frame(self, reply: str) -> bytes:
        if not self.message_id:
            return f"PUB {self.subject} {reply} {len(self.payload)}\r\n".encode() + self.payload + b"\r\n"
        headers = f"NATS/1.0\r\nNats-Msg-Id: {self.message_id}\r\n\r\n"
        line = f"HPUB {self.subject} {reply} {len(headers)} {len(headers) + len(self.payload)}\r\n"
        return (line + headers).encode() + self.payload + b"\r\n"


def api(operation: str, **body: object) -> Request:
    return Request(f"$JS.API.{operation}", json.dumps(body).encode() if body else b"")


def is_refusal(error: dict[str, Any]) -> bool:
    code = error.get("err_code")
    return code in (INSUFFICIENT_MEMORY, INSUFFICIENT_RESOURCES) or (code == NO_PEERS and "memory" in error["description"])


def require(request: Request, answer: Any) -> None:
    if error := answer.get("error"):
        kind = StoreFull if error.get("err_code") == INSUFFICIENT_RESOURCES else Refused if is_refusal(error) else AssertionError
        raise kind(f"{request.subject[:80]}: {error}")


class Session(Client):
    """`check` is called during each wait, and ends it by raising an error."""

    def __init__(self, port: int, account: str, check: Callable[[], None]) -> None:
        super().__init__(port, DEADLINE, "", HOST, **{"user": account, "pass": PASSWORD})
        self.check = check
        self._prefix, self._rounds = f"_INBOX.{os.urandom(6).hex()}", itertools.count()
        try:
            self.subscribe(f"{self._prefix}.>")
            self.flush()
        except BaseException:
            self.socket.close()
            raise

    def send(self, data: bytes) -> None:
        try:
            super().send(data)
        except TimeoutError:
            raise TimeoutError(f"the broker has not read {len(data)} bytes within {DEADLINE:.0f} s: {data[:40]!r}") from None

    def operation(self, timeout: float | None = None) -> Message | str:
        operation = super().operation(timeout)
        if isinstance(operation, str) and operation.startswith("-ERR"):
            raise (Refused if "memory" in operation else ConnectionError)(operation)
        return operation

    def new_reply(self) -> str:
        return f"{self._prefix}.{next(self._rounds)}"

    def next_message(self) -> Message | None:
        """None after a silence."""
        try:
            return self.receive(timeout=SILENCE_SECONDS)
        except TimeoutError:
            self.check()
            return None

    def exchange(self, requests: Sequence[Request]) -> list[Any]:
        """The decoded answers, whose errors are not temporary. A request may have been executed more than once."""
        answers: list[Any] = [None] * len(requests)
        missing: Sequence[int] = range(len(requests))
        deadline = time.monotonic() + DEADLINE
        while True:
            problem = self._attempt(requests, missing, answers)
            remaining = [index for index in missing if answers[index] is None]
            if not remaining:
                return answers
            if len(remaining) < len(missing):
                deadline = time.monotonic() + DEADLINE
            missing = remaining
            self.check()
            assert time.monotonic() < deadline, f"{requests[missing[0]].subject[:80]}: {problem}"
            time.sleep(RETRY_SECONDS)

    def _attempt(self, requests: Sequence[Request], indexes: Sequence[int], answers: list[Any]) -> object:
        """Fills in the answers that arrive, and returns why another did not."""
        prefix = f"{self.new_reply()}."
        self.send(b"".join([requests[index].frame(f"{prefix}{index}") for index in indexes]))
        problem: object = "no answer"
        awaited = len(indexes)
        while awaited and (message := self.next_message()):
            if not message.subject.startswith(prefix):
                continue
            awaited -= 1
            if message.headers and not message.payload:
                problem = message.headers
                continue
            answer = json.loads(message.payload.decode() or "{}")
            if (error := answer.get("error")) and error["code"] in TEMPORARY_STATUSES and not is_refusal(error):
                problem = error
            else:
                answers[int(message.subject[len(prefix) :])] = answer
        return problem

    def ask(self, request: Request) -> Any:
        """A request that must succeed."""
        [answer] = self.exchange([request])
        require(request, answer)
        return answer

    def pages(self, operation: str, field: str) -> list[Any]:
        """All entries of a list."""
        entries: list[Any] = []
        while page := self.ask(api(operation, offset=len(entries)))[field]:
            entries += page
        return entries

    def pull(self, stream: str, consumer: str, batch: int, **options: object) -> list[Message]:
        """The deliveries until the batch is complete, or a status or a silence ends it."""
        reply = self.new_reply()
        self.send(api(f"CONSUMER.MSG.NEXT.{stream}.{consumer}", batch=batch, expires=int(SILENCE_SECONDS * 5e8), **options).frame(reply))
        deliveries: list[Message] = []
        while len(deliveries) < batch and (message := self.next_message()) and message.subject != reply:
            if f".{stream}.{consumer}." in message.reply:
                deliveries.append(message)
        return deliveries


class Delivery(NamedTuple):
    """From the subject of its acknowledgement."""

    stream_seq: int
    consumer_seq: int

    @classmethod
    def of(cls, message: Message) -> Delivery:
        _, stream_seq, consumer_seq, _, _ = message.reply.rsplit(".", 4)
        return cls(int(stream_seq), int(consumer_seq))
