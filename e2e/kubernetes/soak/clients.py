"""Connections of nats-py and Paho, and the errors after which an application tries again."""

import asyncio
import logging
import ssl
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass
from typing import Any

import nats.errors
import nats.js.errors
from nats.aio.client import Client
from nats.js import JetStreamContext
from nats.js.api import AckPolicy, ConsumerConfig
from paho.mqtt import client as mqtt
from paho.mqtt.enums import CallbackAPIVersion
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from paho.mqtt.reasoncodes import ReasonCode

from soak.checks import Payloads

REQUEST_SECONDS = 10
PING_SECONDS = 5
READ_BATCH = 64
TEMPORARILY_UNAVAILABLE, DUPLICATE_IN_PROCESS = 10008, 10158
log = logging.getLogger(__name__)


@dataclass(frozen=True)
class Login:
    host: str
    port: int
    tls: ssl.SSLContext
    # Keyword arguments of nats.connect, or of Paho's username_pw_set.
    credentials: dict[str, Any]


def describe(error: Exception) -> str:
    if isinstance(error, ExceptionGroup):
        return "; ".join(map(describe, error.exceptions))
    return str(error) or type(error).__name__


def is_transient(error: Exception) -> bool:
    """A refusal, a missing key or a wrong digest is never transient."""
    if isinstance(error, nats.js.errors.APIError):
        is_unanswered = isinstance(error, nats.js.errors.ServiceUnavailableError) and error.err_code is None
        return is_unanswered or error.err_code in (TEMPORARILY_UNAVAILABLE, DUPLICATE_IN_PROCESS)
    if isinstance(error, nats.js.errors.Error):
        return isinstance(error, nats.js.errors.NoStreamResponseError)
    return isinstance(error, nats.errors.Error | OSError)


@contextmanager
def stray_cancellation_as_error() -> Iterator[None]:
    """If the connection ends just as a fetch returns, nats-py interrupts the next fetch with a bare CancelledError."""
    try:
        yield
    except asyncio.CancelledError as error:
        task = asyncio.current_task()
        if task is None or task.cancelling():
            raise
        raise ConnectionError("the client cancelled a request") from error


@asynccontextmanager
async def connect(login: Login, name: str) -> AsyncIterator[Client]:
    async def on_error(error: Exception) -> None:
        log.debug("%s: connection: %r", name, error)

    client = Client()
    try:
        await client.connect(
            f"tls://{login.host}:{login.port}",
            name=name,
            tls=login.tls,
            max_reconnect_attempts=-1,
            ping_interval=PING_SECONDS,
            error_cb=on_error,
            **login.credentials,
        )
        yield client
    finally:
        was_connected = client.is_connected
        try:
            await client.close()
        except (AttributeError, OSError) as error:
            # nats-py writes its pending commands even to a TLS transport that it has closed.
            if was_connected:
                raise
            await on_error(error)


@asynccontextmanager
async def jetstream(login: Login, name: str) -> AsyncIterator[JetStreamContext]:
    async with connect(login, name) as client:
        yield client.jetstream(timeout=REQUEST_SECONDS)


async def read_stream(js: JetStreamContext, stream: str, payloads: Payloads) -> list[int]:
    """The numbers of the messages that the stream holds now, in stored order."""
    state = (await js.stream_info(stream)).state
    consumer = await js.add_consumer(stream, ConsumerConfig(ack_policy=AckPolicy.NONE, inactive_threshold=60))
    subscription = await js.pull_subscribe_bind(consumer.name, stream)
    numbers: list[int] = []
    sequence = 0
    while state.messages and sequence < state.last_seq:
        for message in await subscription.fetch(min(READ_BATCH, state.last_seq - sequence), REQUEST_SECONDS):
            numbers.append(payloads.decode(message.data))
            sequence = message.metadata.sequence.stream
            if message.metadata.sequence.consumer != len(numbers):
                raise ConnectionError(f"a delivery from {stream} did not arrive")
    await js.delete_consumer(stream, consumer.name)
    return numbers


def _properties(packet: int, **values: object) -> Properties:
    properties = Properties(packet)  # type: ignore[no-untyped-call]
    for name, value in values.items():
        setattr(properties, name, value)
    return properties


class Device:
    """An MQTT 5 client with a persistent session. Paho reconnects, and repeats unacknowledged publishes, in its own thread."""

    def __init__(self, login: Login, name: str, on_error: Callable[[Exception], None]) -> None:
        self.login = login
        self.messages: asyncio.Queue[bytes] = asyncio.Queue()
        self._acks: asyncio.Queue[ReasonCode] = asyncio.Queue()
        self._connected = asyncio.Event()
        call = asyncio.get_running_loop().call_soon_threadsafe

        def on_connect(_client: object, _data: object, _flags: object, reason: ReasonCode, _properties: object) -> None:
            if not reason.is_failure:
                call(self._connected.set)

        def forward(callback: Callable[[Any], None], value: object) -> None:
            call(callback, value)

        self._client = client = mqtt.Client(CallbackAPIVersion.VERSION2, name, protocol=mqtt.MQTTv5)
        client.on_connect = on_connect
        client.on_disconnect = lambda _client, _data, _flags, reason, _: forward(on_error, ConnectionError(f"{name}: {reason}"))
        client.on_message = lambda _client, _data, message: forward(self.messages.put_nowait, message.payload)
        client.on_publish = lambda _client, _data, _id, reason, _: forward(self._acks.put_nowait, reason)
        client.on_subscribe = lambda _client, _data, _id, reasons, _: forward(self._acks.put_nowait, reasons[0])
        client.username_pw_set(**login.credentials)
        client.reconnect_delay_set(1, 2)
        client.tls_set_context(login.tls)

    @asynccontextmanager
    async def connect(self) -> AsyncIterator[Device]:
        session = _properties(PacketTypes.CONNECT, SessionExpiryInterval=3600)
        self._client.connect_async(self.login.host, self.login.port, REQUEST_SECONDS, clean_start=False, properties=session)
        self._client.loop_start()
        try:
            await self._connected.wait()
            yield self
        finally:
            self._client.on_disconnect = None
            self._client.disconnect()
            await asyncio.to_thread(self._client.loop_stop)

    async def subscribe(self, topic: str) -> None:
        self._client.subscribe(topic, qos=1)
        await self._acknowledged()

    async def publish(self, topic: str, payload: bytes, message_id: str) -> None:
        properties = _properties(PacketTypes.PUBLISH, UserProperty=("Nats-Msg-Id", message_id))
        self._client.publish(topic, payload, qos=1, retain=True, properties=properties)
        await self._acknowledged()

    async def _acknowledged(self) -> None:
        reason = await self._acks.get()
        assert not reason.is_failure, f"the broker refused an MQTT request: {reason}"
