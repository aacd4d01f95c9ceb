"""The incidents. Each starts its rig, causes the fault, and yields; when it is resumed, it follows the runbook."""

import contextlib
import json
import os
import signal
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from weirkit import Client, until

from application import acknowledge, publish, reject, worker
from device import abandon_session
from drill_rig import Rig
from runbook import follow, shell

Course = Iterator[None]
KIB = 1024


@dataclass
class Incident:
    course: Callable[[Rig], Course]
    alert: str
    # The first finding of weir doctor, and a text that it must have.
    check: str
    evidence: str
    brokers: int


INCIDENTS: dict[str, Incident] = {}


def incident(alert: str, check: str, evidence: str, brokers: int = 1) -> Callable[[Callable[[Rig], Course]], None]:
    def register(course: Callable[[Rig], Course]) -> None:
        INCIDENTS[course.__name__] = Incident(course, alert, check, evidence, brokers)

    return register


def store(rig: Rig, count: int, size: int = 10) -> None:
    client = rig.connect("admin")
    with client.socket:
        for _ in range(count):
            client.call("orders.new", os.urandom(size))


def publish_large(client: Client) -> None:
    client.call("orders.new", os.urandom(256 * KIB))


@incident("WeirBackpressure", "HeavyTenant", "shop")
def flooding_tenant(rig: Rig) -> Course:
    rig.add_stream("orders", limits={"maxMessages": 10_000})
    rig.patch("Account", "neighbour", {})
    rig.patch("User", "neighbour", {"accountRef": {"name": "neighbour"}})
    rig.start()
    rig.run(lambda client: client.publish("ping"), "neighbour")
    burst = b"PUB orders.new 5\r\nflood\r\n" * 10_000

    def flood(client: Client) -> None:
        client.timeout = 600
        client.send(burst + b"PONG\r\n")

    for _ in range(8):
        rig.run(flood, pause=0)
    yield
    follow(rig, "WeirBackpressure", MESSAGES_PER_SECOND="1000")


@incident("WeirLoginsFailing", "LoginsFailing", "expired")
def expired_credentials(rig: Rig) -> Course:
    rig.patch("User", "app", {"expiresAfter": "1m"})
    rig.start()
    rig.run_faulty(publish, publish, creds=rig.creds("app").read_text())
    yield
    follow(rig, "WeirLoginsFailing")


@incident("WeirBrokerMissing", "BrokerMissing", "weir-1", brokers=3)
def frozen_broker_of_a_quiet_cluster(rig: Rig) -> Course:
    rig.start()
    rig.send("weir-1", signal.SIGSTOP)
    yield
    follow(rig, "WeirBrokerMissing")


@incident("WeirNoQuorum", "BrokerMissing", "weir-1", brokers=3)
def lost_quorum(rig: Rig) -> Course:
    rig.start()
    rig.run(publish)
    for broker in ("weir-1", "weir-2"):
        rig.send(broker, signal.SIGSTOP)
    yield
    for broker in ("weir-1", "weir-2"):
        follow(rig, "WeirBrokerMissing", BROKER=broker)


@incident("WeirNoQuorum", "BrokerMissing", "weir-1", brokers=3)
def only_replica_unreachable(rig: Rig) -> Course:
    for number in range(6):
        rig.add_stream(f"single{number}", replicas=1)
    rig.start()
    rig.send("weir-1", signal.SIGSTOP)
    yield
    assert any("replicas only on weir-1" in finding["evidence"] for finding in rig.doctor())
    follow(rig, "WeirBrokerMissing")


@incident("WeirClusterUnavailable", "ClusterUnavailable", "weir-2", brokers=3)
def all_brokers_frozen(rig: Rig) -> Course:
    rig.start()
    for broker in rig.monitors:
        rig.send(broker, signal.SIGSTOP)
    yield
    follow(rig, "WeirClusterUnavailable")


def fill_volume(rig: Rig, free_share: float) -> Course:
    volume = rig.mount_volume()
    rig.start()
    rig.run(publish)
    space = os.statvfs(volume)
    with (volume / "filler").open("wb") as filler:
        os.posix_fallocate(filler.fileno(), 0, int(space.f_bavail - 16 - space.f_blocks * free_share) * space.f_bsize)
    yield
    follow(rig, "WeirDiskFull", NEW_VOLUME_SIZE="20Gi")


@incident("WeirDiskFull", "DiskFull", "weir-1", brokers=3)
def full_disk(rig: Rig) -> Course:
    return fill_volume(rig, 0)


@incident("WeirVolumeNearlyFull", "VolumeNearlyFull", "weir-1", brokers=3)
def nearly_full_disk(rig: Rig) -> Course:
    return fill_volume(rig, 0.14)


def break_syncs(rig: Rig, fault: str, runbook: str) -> Course:
    rig.start()
    rig.run(publish)
    rig.inject("weir-1", fault)
    yield
    follow(rig, runbook)


@incident("WeirDiskNotWorking", "DiskNotWorking", "hung", brokers=3)
def stuck_syncs(rig: Rig) -> Course:
    return break_syncs(rig, "delay_enter=600s", "WeirDiskNotWorking")


@incident("WeirDiskSlow", "DiskSlow", "weir-1", brokers=3)
def slow_syncs(rig: Rig) -> Course:
    return break_syncs(rig, "delay_enter=500ms", "WeirDiskSlow")


@incident("WeirWorkRefused", "QuotaFull", "shop", brokers=3)
def full_storage_quota(rig: Rig) -> Course:
    rig.patch("Account", "shop", {"jetstreamLimits": {"fileStore": "12Mi"}})
    rig.start()
    rig.run(publish_large, pause=0.5)
    yield
    follow(rig, "WeirQuotaNearlyFull", NEW_FILE_QUOTA="10Gi")


@incident("WeirQuotaNearlyFull", "QuotaNearlyFull", "file_bytes")
def nearly_full_storage_quota(rig: Rig) -> Course:
    rig.patch("Account", "shop", {"jetstreamLimits": {"fileStore": "1Mi"}})
    rig.start()
    store(rig, 9, 100 * KIB)
    yield
    follow(rig, "WeirQuotaNearlyFull", NEW_FILE_QUOTA="2Mi")


@incident("WeirWorkRefused", "QuotaFull", "connections")
def too_many_connections(rig: Rig) -> Course:
    rig.patch("Account", "shop", {"limits": {"connections": 5}})
    rig.start()
    for _ in range(8):
        rig.run(publish, pause=1)
    yield
    follow(rig, "WeirQuotaNearlyFull", block=1, NEW_CONNECTIONS="1000")


@incident("WeirQuotaNearlyFull", "QuotaFull", "state_bytes")
def full_memory_quota(rig: Rig) -> Course:
    rig.patch("Account", "shop", {"limits": {"maxState": "1Mi"}})
    rig.start()

    def add_subjects(client: Client) -> None:
        for _ in range(20):
            client.call(f"orders.{os.urandom(1000).hex()}", b"order")

    rig.run(add_subjects)
    yield
    follow(rig, "WeirQuotaNearlyFull", block=2, NEW_MAX_STATE="256Mi")


@incident("WeirMqttBacklogHigh", "MqttBacklogHigh", "mqtt_backlog_bytes")
def retired_mqtt_device(rig: Rig) -> Course:
    # Sessions may use half of it.
    rig.patch("Account", "shop", {"jetstreamLimits": {"fileStore": "64Mi"}})
    rig.patch("User", "device", {"accountRef": {"name": "shop"}, "authMethod": "Bearer"})
    port = rig.serve_mqtt()
    rig.start()
    abandon_session(port, (rig.data / "keys/users/default/device.jwt").read_text().strip(), "retired", "firmware")
    client = rig.connect("admin")
    with client.socket:
        sid, inbox = client.inbox()
        for _ in range(80):
            client.publish("firmware", os.urandom(256 * KIB), inbox, [("Nmqtt-Pub", 1), ("Nmqtt-Confirm", "true")])
            confirmation = json.loads(client.receive(sid).payload)
            assert confirmation.get("sessions") == 1, confirmation
    yield
    follow(rig, "WeirMqttBacklogHigh")
    follow(rig, "WeirMqttBacklogHigh", block=1, CLIENT_ID="retired")


def fill_store(rig: Rig) -> None:
    rig.patch("Cluster", "main", {"replicas": 1, "jetstream": {"fileStore": "8Mi"}})
    rig.start()
    with contextlib.suppress(AssertionError):
        store(rig, 600, 16 * KIB)


@incident("WeirStoreNearlyFull", "StoreFull", "file_store")
def full_store(rig: Rig) -> Course:
    fill_store(rig)
    yield
    follow(rig, "WeirStoreNearlyFull", NEW_STORE_SIZE="16Mi")


@incident("WeirStoreNearlyFull", "StoreFull", "file_store")
def full_store_that_cannot_grow(rig: Rig) -> Course:
    fill_store(rig)
    yield
    follow(rig, "WeirStoreNearlyFull", block=1, MESSAGES_TO_KEEP="100")


@incident("WeirWorkRefused", "StreamFull", "orders")
def full_stream(rig: Rig) -> Course:
    rig.add_stream("orders", limits={"maxMessages": 10}, discard={"policy": "new"})
    rig.start()
    rig.run(publish)
    yield
    follow(rig, "WeirWorkRefused", NEW_MAX_MESSAGES="1000000")


@incident("WeirConsumerStalled", "ConsumerStalled", "max_ack_pending", brokers=3)
def hung_workers(rig: Rig) -> Course:
    rig.add_consumer(ack={"wait": "20s", "maxPending": 10})
    rig.start()
    store(rig, 50)
    rig.run_faulty(worker(lambda _: None), acknowledge)
    yield
    follow(rig, "WeirConsumerStalled")


@incident("WeirConsumerStalled", "ConsumerStalled", "no worker")
def absent_workers(rig: Rig) -> Course:
    rig.add_consumer()
    rig.start()
    store(rig, 50)
    rig.run_faulty(Client.flush, acknowledge)
    yield
    follow(rig, "WeirConsumerStalled")


@incident("WeirPoisonMessage", "PoisonMessage", "sequence 1 ")
def poison_message(rig: Rig) -> Course:
    rig.add_consumer(ack={"wait": "1s"})
    rig.start()
    store(rig, 1)
    rig.run(publish, pause=0.5)
    rig.run(worker(lambda message: b"+ACK" if message.payload == b"order" else None))
    yield
    follow(rig, "WeirPoisonMessage", SEQUENCE="1")


def reject_some(rig: Rig) -> None:
    rig.run(publish, pause=1)
    rig.run(lambda client: client.call("orders.bad", b"bad"), pause=1)
    rig.run(worker(lambda message: b"+ACK" if message.payload == b"order" else b"-NAK"))


@incident("WeirMessagesAbandoned", "MessagesAbandoned", "billing")
def abandoned_messages(rig: Rig) -> Course:
    rig.add_stream("FAILED", acceptDeadLettersFrom=["orders"])
    rig.add_consumer(ack={"maxDeliver": 2})
    rig.start()
    reject_some(rig)
    yield
    follow(rig, "WeirMessagesAbandoned", TARGET="FAILED")


@incident("WeirDeadLettersBlocked", "DeadLettersBlocked", "FAILED")
def blocked_dead_letters(rig: Rig) -> Course:
    rig.add_stream("FAILED")
    rig.add_consumer(ack={"maxDeliver": 2}, deadLetter={"stream": "FAILED"})
    rig.start()
    reject_some(rig)
    yield
    follow(rig, "WeirDeadLettersBlocked", TARGET="failed", ORIGINS='["orders"]')


@incident("WeirKeysBlocked", "KeysBlocked", "orders.new")
def blocked_key(rig: Rig) -> Course:
    rig.add_consumer(ack={"maxDeliver": 2}, scheduling={"orderBy": {"subject": True}})
    rig.start()
    store(rig, 3)
    client = rig.connect()
    with client.socket:
        reject(client)
        reject(client)
        client.flush()
    rig.run(acknowledge)
    yield
    follow(rig, "WeirKeysBlocked")


@incident("WeirPermissionsDenied", "PermissionsDenied", "$JS.ACK.")
def acks_not_permitted(rig: Rig) -> Course:
    rig.patch("User", "app", {"permissions": {"publish": {"allow": ["orders.>", "$JS.API.CONSUMER.>"]}}})
    rig.add_consumer(ack={"wait": "5s"})
    rig.start()
    store(rig, 20)
    former = rig.creds("app").read_text()
    application = rig.run(acknowledge)

    def restart() -> None:
        application.stop()
        until("the User has new credentials", lambda: rig.creds("app").read_text() != former)
        rig.run(acknowledge)

    rig.restart_application = restart
    yield
    follow(rig, "WeirPermissionsDenied", SUBJECT="$JS.ACK.>")


@incident("WeirSlowConsumers", "SlowSubscriber", "app client")
def slow_subscriber(rig: Rig) -> Course:
    rig.start()

    def never_read(client: Client) -> None:
        client.send(b"SUB prices 1\r\n")

    def read(client: Client) -> None:
        never_read(client)
        client.flush()

    def publish_prices(client: Client) -> None:
        client.publish("prices", bytes(128 * KIB))
        client.flush()

    rig.run_faulty(never_read, read)
    rig.run(publish_prices, "admin")
    yield
    follow(rig, "WeirSlowConsumers")


@incident("WeirOriginFailing", "OriginFailing", "stream not found")
def mirror_without_origin(rig: Rig) -> Course:
    rig.start()
    shell(rig, "nats stream add PAYMENTS --subjects payments --defaults; nats request payments paid")
    shell(rig, "weir backup create backups; nats stream rm PAYMENTS --force")
    rig.add_stream("COPY", mirror={"name": "PAYMENTS"})
    yield
    follow(rig, "WeirOriginFailing", ORIGIN="PAYMENTS", REPOSITORY="backups")
