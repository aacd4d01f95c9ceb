"""Redis pub/sub and core NATS lose messages only in a failure, and resume afterwards. A Redis channel gets no repeats."""

import itertools
import signal
from collections.abc import Callable

import pytest
from nats.aio.msg import Msg
from weirkit import Process, until

from rig.bridge import MAX_RSS_MIB
from rig.broker import wait
from rig.flow import FEW, collect, number_of, numbered
from rig.place import LOGIN, Record, Server
from rig.setup import Rig
from rig.valkey import Valkey

Receive = Callable[[], list[Record]]


def to_nats(rig: Rig, subject: str, payloads: list[bytes]) -> None:
    client = rig.broker.client

    async def publish() -> None:
        for payload in payloads:
            await client.publish(subject, payload)
        await client.flush()

    wait(publish())


def from_nats(rig: Rig, subject: str) -> Receive:
    records: list[Record] = []

    async def handle(message: Msg) -> None:
        records.append(Record(message.data))

    rig.broker.subscribe(subject, handle)
    return lambda: [records.pop(0) for _ in range(len(records))]


def to_redis(redis: Valkey, channel: str, payloads: list[bytes]) -> None:
    pipeline = redis.client.pipeline(transaction=False)
    for payload in payloads:
        pipeline.publish(channel, payload)
    pipeline.execute()


def from_redis(redis: Valkey, channel: str) -> Receive:
    subscription = redis.client.pubsub()
    subscription.subscribe(channel)
    until("the subscription is confirmed", subscription.get_message)
    return lambda: [Record(message["data"]) for message in iter(lambda: subscription.get_message(timeout=0.05), None)]


@pytest.mark.parametrize("way", ["channel-in", "pattern-in", "channel-out"])
def test_pub_sub(rig: Rig, way: str) -> None:
    redis, name = rig.far.get(Valkey), f"events.{rig.name}"
    server = {"url": redis.address, "credentials": LOGIN}
    if way == "channel-out":
        bridge = rig.bridge({"nats": {"subjects": ["events.>"]}}, {"redisPubSub": server})
    else:
        channels = {"channels": [name]} if way == "channel-in" else {"patterns": ["events.*"]}
        bridge = rig.bridge({"redisPubSub": server | channels}, {"nats": {"allowedSubjects": ["events.>"]}})
    numbers = itertools.count()
    arrived: list[int] = []

    def send(count: int) -> list[int]:
        batch = list(itertools.islice(numbers, count))
        payloads = [numbered(number).payload or b"" for number in batch]
        if way == "channel-out":
            to_nats(rig, name, payloads)
        else:
            to_redis(redis, name, payloads)
        return batch

    def resumes_and_loses_nothing() -> None:
        receive = from_redis(redis, name) if way == "channel-out" else from_nats(rig, name)

        def has(wanted: Callable[[int], bool]) -> bool:
            arrived.extend(map(number_of, receive()))
            return bool(arrived) and wanted(arrived[-1])

        first = send(1)[0]
        until("messages move", lambda: send(1) and has(lambda number: number >= first))
        batch = send(500)
        until("the batch has arrived", lambda: has(lambda number: number == batch[-1]))
        assert arrived[-len(batch) :] == batch

    resumes_and_loses_nothing()
    victims: list[Process | Server] = [bridge, rig.broker, redis]
    for victim in victims:
        send(FEW)
        # Each round has a new subscriber; the old one's messages are not counted.
        victim.kill()
        victim.start()
        resumes_and_loses_nothing()
    assert arrived == sorted(set(arrived))


def test_stream_to_channel_repeats_nothing(rig: Rig) -> None:
    redis, stream = rig.far.get(Valkey), rig.stream()
    receive = from_redis(redis, rig.name)
    stream.write([numbered(number) for number in range(FEW)])
    bridge = rig.bridge(stream.source(), {"redisPubSub": {"url": redis.address, "credentials": LOGIN, "channel": rig.name}})
    until("messages move", lambda: bridge.status()["delivered"], pause=0.002)
    bridge.kill()
    stream.write([numbered(FEW)])
    bridge.start()
    arrived: list[int] = []

    def has_last() -> bool:
        arrived.extend(map(number_of, receive()))
        return FEW in arrived

    until("the last message has arrived", has_last)
    assert arrived == sorted(set(arrived))


@pytest.mark.parametrize("restart", [False, True])
@pytest.mark.parametrize("channels", ["dddd", "aadd", "adad", "ddda"])
def test_denied_channel_is_an_outage(rig: Rig, channels: str, restart: bool) -> None:
    """Channel a is allowed and d denied. A restart loses only denied messages that a published one has overtaken."""
    redis, stream = rig.far.get(Valkey), rig.stream(retention="workqueue")
    redis.client.execute_command("ACL", "SETUSER", rig.name, "on", ">secret", "+ping", "+publish", f"&{stream.name}.a")
    rig.secret("login", {"username": rig.name, "password": "secret"})
    receivers = [from_redis(redis, f"{stream.name}.{channel}") for channel in "ad"]
    for number, channel in enumerate(channels):
        wait(rig.broker.client.jetstream().publish(f"{stream.name}.{channel}", numbered(number).payload or b""))
    bridge = rig.bridge(stream.source(), {"redisPubSub": {"url": redis.address, "credentials": LOGIN}})
    bridge.fails_with("Retrying", "SinkUnavailable")
    assert bridge.status()["delivered"] == channels.index("d")
    if restart:
        bridge.stop()
    redis.client.execute_command("ACL", "SETUSER", rig.name, "allchannels")
    if restart:
        bridge.start()
    until("the queue is empty", lambda: not rig.broker.api(f"STREAM.INFO.{stream.name}")["state"]["messages"])
    expected = [number for number, channel in enumerate(channels) if not restart or channel == "a" or number > channels.rfind("a")]
    assert sorted(number_of(record) for receive in receivers for record in receive()) == expected


@pytest.mark.parametrize("program", ["weir", "nats-server"])
def test_denied_subject_is_an_outage(rig: Rig, program: str) -> None:
    rig.start_broker(program, 1, "authorization { users: [{user: u, password: p, permissions: {publish: {deny: d}}}] }\nno_auth_user: u")
    source, stream = rig.place("redis"), rig.stream()
    source.write([numbered(number) for number in range(20)])
    bridge = rig.bridge(source.source(), {"nats": {"subject": "d"}})
    assert "Permissions Violation" in bridge.fails_with("Retrying", "SinkUnavailable")
    assert bridge.status()["delivered"] == 0
    bridge.stop()
    rig.bridge(source.source(), {"nats": {"subject": f"{stream.name}.a"}})
    assert list(map(number_of, collect(stream, 20))) == list(range(20))


@pytest.mark.parametrize("program", ["weir", "nats-server"])
@pytest.mark.parametrize("inbox", ["allowed", "denied"])
@pytest.mark.parametrize("subjects", ["dddd", "aada", "daad"])
def test_revoked_subject_loses_nothing(rig: Rig, program: str, inbox: str, subjects: str) -> None:
    """Subject d is denied for a while under a running bridge. Messages to subject a repeat at most once."""
    unreadable = "_INBOX_bridge.>" if inbox == "denied" else "other"
    permissions = f'{{publish: {{deny: out.none}}, subscribe: {{deny: "{unreadable}"}}}}'
    settings = f"authorization {{ users: [{{user: u, password: p, permissions: {permissions}}}] }}\nno_auth_user: u"
    [server] = rig.start_broker(program, 1, settings).processes.values()
    source, receive = rig.place("redis"), from_nats(rig, "out.*")
    bridge = rig.bridge(source.source(), {"nats": {"subject": "out.{header.To}"}})
    source.write([Record(b"-1", {"To": b"d"})])
    until("the first message is delivered", lambda: bridge.status()["delivered"])
    assert ("[ERR]" in server.log.read_text()) == (inbox == "denied")

    def reload(old: str, new: str) -> None:
        done = "Reloaded server configuration"
        before = server.log.read_text().count(done)
        server.config.write_text(server.config.read_text().replace(old, new))
        server.send(signal.SIGHUP)
        until("the server has reloaded", lambda: server.log.read_text().count(done) > before)

    reload("out.none", "out.d")
    source.write([Record(b"%d" % number, {"To": subject.encode()}) for number, subject in enumerate(subjects)])
    assert "Permissions Violation for Publish" in bridge.fails_with("Retrying", "SinkUnavailable")
    until("the bridge has retried", lambda: bridge.metric("errors_total") >= 4)
    assert bridge.status()["delivered"] == 1 + subjects.index("d")
    reload("out.d", "out.none")
    source.write([Record(b"9", {"To": b"a"})])
    arrived: list[int] = []

    def has_last() -> bool:
        arrived.extend(map(number_of, receive()))
        return 9 in arrived

    until("the last message has arrived", has_last)
    for number, subject in enumerate(subjects):
        assert arrived.count(number) in ([1] if subject == "d" else [1, 2]), arrived


def test_core_nats_overflow_is_counted(rig: Rig) -> None:
    sink = rig.place("redis")
    bridge = rig.bridge({"nats": {"subjects": ["events"]}}, sink.sink())
    bridge.reaches("Running")
    sink.server.kill()
    for _ in range(300):
        to_nats(rig, "events", [bytes(64 << 10)] * 16)
    until("the bridge drops messages", lambda: bridge.status()["dropped"])
    assert bridge.metric("dropped_total") > 0
    assert bridge.peak_mib() < MAX_RSS_MIB
    sink.server.start()

    def resumed() -> bool:
        to_nats(rig, "events", [b"after"])
        return any(record.payload == b"after" for record in sink.read())

    until("messages move again", resumed)
