"""The applications. Each repeats a numbered write until it is acknowledged, so exactly one result is correct."""

import asyncio
import logging
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial

from nats.aio.msg import Msg
from nats.js import JetStreamContext
from nats.js.errors import APIError, KeyWrongLastSequenceError
from nats.js.kv import KeyValue
from nats.js.object_store import ObjectStore

from soak.checks import Deliveries, Payloads, Symptom, check_stored
from soak.clients import (
    REQUEST_SECONDS,
    Device,
    Login,
    connect,
    describe,
    is_transient,
    jetstream,
    read_stream,
    stray_cancellation_as_error,
)

# Streams keep the messages of this period, and their IDs.
RETENTION_SECONDS = 300
# Shorter than the retention, so that a retry is never stored twice.
STALL_SECONDS = 240
RETRY_SECONDS = 0.5
KEYS = 16
INSUFFICIENT_MEMORY = 10028
log = logging.getLogger(__name__)


class Workload(ABC):
    def __init__(self, name: str, login: Callable[[], Login], rate: float, size: int) -> None:
        self.name, self.login, self.rate = name, login, rate
        self.payloads = Payloads(name, size)
        self.sent = self.acknowledged = 0
        self.longest_write = 0.0
        self.errors: list[Symptom] = []
        self.deliveries: Deliveries | None = None
        self.stopping = False

    @abstractmethod
    async def run(self) -> None:
        """Works until `stopping` is set and everything is delivered."""

    async def audit(self) -> None:
        """Checks the stored data while `run` continues."""

    @abstractmethod
    async def verify(self) -> None:
        """Checks the stored data after `run` has ended, also on a restored Cluster."""

    @property
    def completed(self) -> int:
        return self.deliveries.floor if self.deliveries else self.acknowledged

    @property
    def is_finished(self) -> bool:
        return self.stopping and self.completed >= self.sent

    async def numbers(self) -> AsyncIterator[int]:
        """Paces the writes. A number counts as acknowledged when the loop's body has ended."""
        while not self.stopping:
            started = time.monotonic()
            self.sent += 1
            yield self.sent
            self.acknowledged = self.sent
            await self.pace(started, 1)

    async def pace(self, started: float, writes: int) -> None:
        elapsed = time.monotonic() - started
        self.longest_write = max(self.longest_write, elapsed)
        await asyncio.sleep(writes / self.rate - elapsed)

    def record(self, error: Exception) -> None:
        log.debug("%s: %s", self.name, describe(error))
        self.errors.append(Symptom("ClientError", time.time(), {"workload": self.name, "error": describe(error)}))

    async def retry[T](self, operation: Callable[[], Awaitable[T]]) -> T:
        async with asyncio.timeout(STALL_SECONDS):
            while True:
                try:
                    with stray_cancellation_as_error():
                        return await operation()
                except Exception as error:
                    if not is_transient(error):
                        raise
                    self.record(error)
                await asyncio.sleep(RETRY_SECONDS)


class StreamWorkload(Workload):
    """Message N must get sequence N, so a lost or repeated write shows at the next acknowledgement."""

    @property
    def stream(self) -> str:
        return self.name.upper()

    @property
    def consumer(self) -> str:
        return f"{self.name}-worker"

    @property
    def retained(self) -> int:
        return round(self.rate * RETENTION_SECONDS)

    async def publish(self, js: JetStreamContext, number: int) -> None:
        subject, payload = f"{self.name}.{number % KEYS}", self.payloads.encode(number)
        ack = await self.retry(lambda: js.publish(subject, payload, headers={"Nats-Msg-Id": str(number)}))
        assert ack.seq == number, f"message {number} got sequence {ack.seq}"

    async def produce(self, login: Login) -> None:
        async with jetstream(login, self.name) as js:
            async for number in self.numbers():
                await self.publish(js, number)

    async def audit(self) -> None:
        last = self.completed
        async with jetstream(self.login(), "audit") as js:
            numbers = await self.retry(lambda: read_stream(js, self.stream, self.payloads))
        check_stored(numbers, range(max(0, self.sent - self.retained) + 1, last + 1), self.sent)


class ConsumedStream(StreamWorkload):
    """A publisher and a durable consumer. With `origin`, the publisher is at a leafnode, whose stream the hub sources."""

    WORKERS = 1
    ORDERED_KEYS: int | None = None
    deliveries: Deliveries

    def __init__(self, name: str, login: Callable[[], Login], rate: float, size: int, origin: Callable[[], Login] | None = None) -> None:
        super().__init__(name, login, rate, size)
        self.origin = origin or login
        self.deliveries = Deliveries(self.ORDERED_KEYS)

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.produce(self.origin()))
            for _ in range(self.WORKERS):
                tasks.create_task(self.consume())

    async def consume(self) -> None:
        async with jetstream(self.login(), self.consumer) as js:
            subscription = await js.pull_subscribe_bind(self.consumer, self.stream)

            async def process_next() -> None:
                try:
                    [message] = await subscription.fetch(1)
                except TimeoutError:
                    return
                number = self.payloads.decode(message.data)
                assert number == message.metadata.sequence.stream, f"message {number} has sequence {message.metadata.sequence.stream}"
                self.deliveries.receive(number)
                await self.process(message, number)

            while not self.is_finished or await self.retry(lambda: self.backlog(js)) > 0:
                await self.retry(process_next)

    async def process(self, message: Msg, number: int) -> None:
        self.deliveries.settle(number)
        await message.ack()

    async def backlog(self, js: JetStreamContext) -> int:
        info = await js.consumer_info(self.stream, self.consumer)
        return (info.num_pending or 0) + (info.num_ack_pending or 0)

    async def verify(self) -> None:
        await self.audit()
        async with jetstream(self.login(), "audit") as js:
            backlog = await self.backlog(js)
        assert backlog == 0, f"the consumer has {backlog} acknowledged messages to deliver again"


class OrderedQueue(ConsumedStream):
    """Workers share a work queue with per-key order. They postpone some jobs, and make dead letters of others."""

    WORKERS = 3
    ORDERED_KEYS = KEYS
    POSTPONE_EVERY = 23
    TERMINATE_EVERY = 101
    # Jobs that are left in the queue for the last backup.
    BACKLOG = 40

    async def run(self) -> None:
        await super().run()
        async with jetstream(self.login(), self.name) as js:
            for number in self.waiting_jobs():
                await self.publish(js, number)

    def waiting_jobs(self) -> range:
        return range(self.sent + 1, self.sent + 1 + self.BACKLOG)

    async def process(self, message: Msg, number: int) -> None:
        if number % self.POSTPONE_EVERY == 0 and message.metadata.num_delivered == 1:
            # Long enough for the key's next job to overtake this one, if the broker allowed that.
            await message.nak(delay=2 * KEYS / self.rate)
            return
        self.deliveries.settle(number)
        await (message.term() if number % self.TERMINATE_EVERY == 0 else message.ack())

    async def audit(self) -> None:
        """A work queue keeps nothing that is settled."""

    async def verify(self) -> None:
        async with jetstream(self.login(), "audit") as js:
            dead = sorted(await read_stream(js, "FAILED", self.payloads))
            assert dead == list(range(self.TERMINATE_EVERY, self.sent + 1, self.TERMINATE_EVERY)), f"of {self.sent} jobs, {dead} are dead"
            counts = (await js.stream_info(self.stream)).state.messages, await self.backlog(js)
            assert counts == (self.BACKLOG, self.BACKLOG), f"the queue and its consumer have {counts} jobs, not {self.BACKLOG}"
            jobs = self.waiting_jobs()
            check_stored([self.payloads.decode((await js.get_msg(self.stream, it)).data) for it in jobs], jobs, jobs[-1])


class Mqtt(StreamWorkload):
    """A device publishes retained QoS 1 messages, which reach a stream and another device's session."""

    TOPIC = "readings/1"
    deliveries: Deliveries

    def __init__(self, name: str, login: Callable[[], Login], rate: float, size: int, device: Callable[[], Login]) -> None:
        super().__init__(name, login, rate, size)
        self.device = device
        self.deliveries = Deliveries(keys=1)

    @property
    def completed(self) -> int:
        # A subscriber may get a message before the stream has it.
        return min(self.acknowledged, self.deliveries.floor)

    async def run(self) -> None:
        sensor, display = (Device(self.device(), name, self.record) for name in ("sensor", "display"))
        async with sensor.connect(), display.connect():
            # Only once, so that a lost session shows.
            await display.subscribe(self.TOPIC)
            async for number in self.numbers():
                await sensor.publish(self.TOPIC, self.payloads.encode(number), str(number))
                while not display.messages.empty():
                    await self.receive(display)
            while not self.is_finished:
                await self.receive(display)

    async def receive(self, display: Device) -> None:
        number = self.payloads.decode(await display.messages.get())
        self.deliveries.receive(number)
        self.deliveries.settle(number)

    async def verify(self) -> None:
        await self.audit()
        async with Device(self.device(), f"audit-{time.time_ns()}", self.record).connect() as device:
            await device.subscribe(self.TOPIC)
            retained = self.payloads.decode(await device.messages.get())
        assert retained == self.sent, f"message {retained} is retained, not {self.sent}"


class Ballast(Workload):
    """Publishes to new subjects until the brokers have no memory left to index them. Long ones get there with fewer messages."""

    BATCH = 64
    SUBJECT_BYTES = 3000

    def __init__(self, name: str, login: Callable[[], Login], rate: float, size: int) -> None:
        super().__init__(name, login, rate, size)
        self.accepted: list[int] = []

    async def run(self) -> None:
        async with jetstream(self.login(), self.name) as js:
            while self.acknowledged == self.sent:
                started = time.monotonic()
                batch = range(self.sent + 1, self.sent + 1 + self.BATCH)
                self.sent = batch[-1]
                await asyncio.gather(*(self.publish(js, number) for number in batch))
                self.acknowledged = len(self.accepted)
                await self.pace(started, self.BATCH)

    async def publish(self, js: JetStreamContext, number: int) -> None:
        try:
            await js.publish(f"{self.name}.{number}".ljust(self.SUBJECT_BYTES, "x"), self.payloads.encode(number))
            self.accepted.append(number)
        except APIError as error:
            if error.err_code != INSUFFICIENT_MEMORY:
                raise

    async def verify(self) -> None:
        async with jetstream(self.login(), "audit") as js:
            check_stored(await read_stream(js, self.name.upper(), self.payloads), self.accepted, self.sent)


class Bucket(Workload):
    """Overwrites keys in turn with compare-and-set, and reads each write through another connection."""

    KEYS = 200

    async def run(self) -> None:
        async with jetstream(self.login(), self.name) as first, jetstream(self.login(), self.name) as second:
            writer, reader = await first.key_value(self.name), await second.key_value(self.name)
            async for number in self.numbers():
                await self.retry(partial(self.write, writer, number))
                await self.retry(partial(self.read, reader, number))

    async def write(self, bucket: KeyValue, number: int) -> None:
        try:
            await bucket.update(str(number % self.KEYS), self.payloads.encode(number), last=max(0, number - self.KEYS))
        except KeyWrongLastSequenceError as error:
            # Correct only if an earlier attempt succeeded, which the read shows.
            self.record(error)

    async def read(self, bucket: KeyValue, number: int) -> None:
        entry = await bucket.get(str(number % self.KEYS))
        found = self.payloads.decode(entry.value)
        assert found == entry.revision == number, f"read value {found} at revision {entry.revision} after writing {number}"

    async def verify(self) -> None:
        async with jetstream(self.login(), "audit") as js:
            bucket = await js.key_value(self.name)
            for number in range(1, self.sent + 1)[-self.KEYS :]:
                await self.read(bucket, number)


class Objects(Workload):
    """Replaces objects of several chunks in turn, and reads each just before that."""

    async def run(self) -> None:
        async with jetstream(self.login(), self.name) as js:
            store = await js.object_store(self.name)
            async for number in self.numbers():
                if number > KEYS:
                    await self.retry(partial(self.read, store, number - KEYS))
                await self.retry(partial(store.put, str(number % KEYS), self.payloads.encode(number)))

    async def read(self, store: ObjectStore, number: int) -> None:
        result = await asyncio.wait_for(store.get(str(number % KEYS)), REQUEST_SECONDS)
        found = self.payloads.decode(result.data)
        assert found == number, f"read object {found} after writing {number}"

    async def verify(self) -> None:
        async with jetstream(self.login(), "audit") as js:
            store = await js.object_store(self.name)
            for number in range(1, self.sent + 1)[-KEYS:]:
                await self.read(store, number)


class Visits(Workload):
    """Short connections, each of which logs in, subscribes and gets its own message."""

    async def run(self) -> None:
        async for number in self.numbers():
            await self.retry(partial(self.visit, number))

    async def visit(self, number: int) -> None:
        login = await asyncio.to_thread(self.login)
        async with asyncio.timeout(REQUEST_SECONDS), connect(login, self.name) as client:
            subscription = await client.subscribe(f"{self.name}.{number}")
            await client.publish(subscription.subject, self.payloads.encode(number))
            found = self.payloads.decode((await subscription.next_msg(REQUEST_SECONDS)).data)
            assert found == number, f"received message {found} after sending {number}"

    async def verify(self) -> None:
        await self.visit(self.sent)
