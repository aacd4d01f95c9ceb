"""A sink that has lost messages gets them again, once. What cannot be sent again without repeats is a gap."""

import json
import shutil
from datetime import UTC, datetime, timedelta

import pytest
from nats.aio.msg import Msg
from weirkit import DEADLINE, until

from rig.flow import Flow, numbered
from rig.kafka import Kafka, Topic
from rig.place import Record, Spec
from rig.scene import BUCKET, STEP, Scene, read_record, write_record
from rig.setup import EXACTLY_ONCE, Rig
from rig.valkey import Valkey

INWARD = ["kafka-in", "redis-in"]
OUTWARD = ["kafka-out", "redis-out"]
FOREIGN = Record(b"-foreign")


def count(ranges: list[str]) -> int:
    """The offsets in ranges such as `orders/0: 10 to 19`."""
    bounds = [text.split(": ")[1].split(" to ") for text in ranges]
    return sum(int(last) - int(first) + 1 for first, last in bounds)


def has_arrived(flow: Flow, numbers: range) -> bool:
    flow.receive()
    return {number for number, _ in flow.arrived} >= set(numbers)


@pytest.mark.parametrize("direction", EXACTLY_ONCE)
def test_restored_to_before_its_first_message(rig: Rig, direction: str) -> None:
    flow = rig.flow(direction, duplicate_window=10**8)
    flow.sink.write([FOREIGN])
    bridge = rig.connect(flow)
    restore = flow.sink.back_up()
    flow.finish()
    bridge.stop()
    restore()
    flow.sink.read_again()
    flow.arrived.clear()
    bridge.start()
    flow.finish()
    assert not bridge.gaps()


@pytest.mark.parametrize("direction", EXACTLY_ONCE)
def test_a_refill_begins_at_the_start_position(rig: Rig, direction: str) -> None:
    flow = rig.flow(direction)
    flow.send(STEP)
    flow.expected.clear()
    bridge = rig.connect(flow, start={"position": "latest"})
    flow.finish()
    bridge.stop()
    flow.sink.recreate()
    flow.arrived.clear()
    bridge.start()
    flow.finish()
    assert not bridge.gaps()


@pytest.mark.parametrize("direction", EXACTLY_ONCE)
def test_recreated_and_source_trimmed(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.flow.source.trim()
    scene.flow.finish(count=STEP)
    scene.bridge.stop()
    scene.recreate_sink()
    scene.flow.expected -= set(range(STEP))
    ranges = scene.resume("SourceTrimmed")
    assert direction == "redis-in" or count(ranges) == STEP


@pytest.mark.parametrize("direction", ["kafka-in", "redis-in", "redis-out"])
def test_recreated_and_written_to_by_others(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.bridge.stop()
    scene.recreate_sink()
    scene.flow.sink.write([FOREIGN] * 2 * STEP)
    scene.resume()


@pytest.mark.parametrize("change", ["recreated", "edited"])
@pytest.mark.parametrize("direction", EXACTLY_ONCE)
def test_restored_to_before_its_source_changed(rig: Rig, direction: str, change: str) -> None:
    """The new log is refilled. The end of the old one is gone."""
    scene = Scene(rig, direction)
    flow, old = scene.flow, scene.flow.source.name
    restore = scene.back_up(flow.sink.back_up)
    if change == "recreated":
        flow.source.recreate()
    else:
        flow.source = rig.own(flow.source.server.place())
    scene.restart()
    scene.bridge.stop()
    restore()
    scene.read_sink_again()
    flow.expected -= set(range(STEP, 2 * STEP))
    ranges = scene.resume("SinkRewound")
    assert all(text.startswith(old) for text in ranges)
    assert direction == "redis-in" or count(ranges) == STEP


@pytest.mark.parametrize("direction", OUTWARD)
def test_restored_to_before_its_source_was_restored(rig: Rig, direction: str) -> None:
    """The stream has given the sequences that the sink ends with to other messages."""
    scene = Scene(rig, direction)
    flow = scene.flow
    restore_source = scene.back_up(flow.source.back_up)
    restore_sink = flow.sink.back_up()
    restore_source()
    flow.send(STEP)
    scene.restart()
    scene.bridge.stop()
    restore_sink()
    scene.read_sink_again()
    scene.resume()


def test_a_renamed_redis_source_refills(rig: Rig) -> None:
    scene = Scene(rig, "redis-in")
    scene.bridge.stop()
    scene.flow.source = rig.own(scene.flow.source.renamed())
    scene.restart()
    scene.bridge.stop()
    scene.recreate_sink()
    scene.resume()


@pytest.mark.parametrize("event", ["restored", "recreated"])
@pytest.mark.parametrize("direction", OUTWARD)
def test_a_refill_does_not_go_before_an_edit_of_the_subjects(rig: Rig, direction: str, event: str) -> None:
    flow = rig.flow(direction)
    bridge = rig.bridge(flow.source.source(subjects=[f"{flow.source.name}.k31"]), flow.sink.sink())

    def deliver_filtered() -> None:
        flow.send(64)
        flow.expected = {number for number in flow.expected if number % 32 == 31}
        flow.finish(count=0)

    deliver_filtered()
    restore = flow.sink.back_up() if event == "restored" else flow.sink.recreate
    deliver_filtered()
    bridge.stop()
    bridge.spec["source"] = flow.source.source()
    bridge.start()
    flow.finish()
    bridge.stop()
    restore()
    flow.sink.read_again()
    flow.arrived.clear()
    flow.expected -= set(range(64 if event == "restored" else 0, 128))
    bridge.start()
    flow.finish()
    reason, first = ("SinkRewound", "65") if event == "restored" else ("SinkReplaced", "up")
    assert bridge.gaps() == [(reason, f"{flow.source.name}: {first} to 128")]


def test_a_consumer_that_cannot_go_back(rig: Rig) -> None:
    """A consumer whose start time is in the future delivers new messages, but refuses a reset to them."""
    flow = rig.flow("redis-out")
    bridge = rig.connect(flow, start={"time": (datetime.now(UTC) + timedelta(days=1)).isoformat()})
    flow.finish(count=STEP)
    until("all is acknowledged", lambda: bridge.status()["delivered"] == STEP)
    bridge.stop()
    flow.sink.recreate()
    flow = Flow(flow.source, flow.sink, sent=flow.sent)
    for _ in range(2):
        bridge.start()
        flow.finish()
        assert bridge.gaps() == [("SinkReplaced", f"{flow.source.name}: 1 to {STEP}")]
        bridge.stop()


def test_a_work_queue_cannot_refill(rig: Rig) -> None:
    """Its first message is for somebody else, so the removed ones are in its middle."""
    flow = rig.flow("redis-out", retention="workqueue")
    flow.source.write([FOREIGN])
    bridge = rig.bridge(flow.source.source(subjects=[f"{flow.source.name}.k{key}" for key in range(32)]), flow.sink.sink())
    flow.finish(count=STEP)
    until("the messages are removed", lambda: flow.stream.info()["state"]["messages"] == 1)
    bridge.stop()
    flow.sink.recreate()
    bridge.start()
    Flow(flow.source, flow.sink, sent=flow.sent).finish()
    [(reason, text)] = bridge.gaps()
    assert reason == "SourceTrimmed" and text.endswith(f" to {STEP + 1}")


@pytest.mark.parametrize("direction", INWARD)
def test_a_recreated_work_queue_gets_no_finished_jobs(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction, retention="workqueue")
    scene.bridge.stop()
    scene.flow.sink.recreate()
    assert all(": up to " in text for text in scene.resume("SinkReplaced"))
    assert scene.flow.stream.progress() == scene.flow.sent - STEP


@pytest.mark.parametrize("direction", INWARD)
def test_a_recreated_work_queue_that_has_removed_messages(rig: Rig, direction: str) -> None:
    """Those may have been the bridge's, in a restored stream."""
    scene = Scene(rig, direction, retention="workqueue")
    scene.bridge.stop()
    scene.flow.sink.recreate()
    scene.flow.sink.write([FOREIGN] * 2 * STEP)
    until("the work queue is empty", lambda: not scene.flow.receive() and scene.flow.stream.info()["state"]["messages"] == 0)
    assert all(": up to " in text for text in scene.resume("SinkReplaced"))


@pytest.mark.parametrize("direction", EXACTLY_ONCE)
def test_recreated_after_a_crash_before_any_position_was_recorded(rig: Rig, direction: str) -> None:
    flow = rig.flow(direction)
    bridge = rig.connect(flow)
    record = read_record(rig)
    flow.finish()
    bridge.stop()
    write_record(rig, record)
    flow.sink.recreate()
    flow.arrived.clear()
    bridge.start()
    flow.finish()
    assert not bridge.gaps()


@pytest.mark.parametrize("direction", INWARD)
def test_restored_after_a_crash_between_a_write_and_its_position(rig: Rig, direction: str) -> None:
    """A successor finds the write in the stream, and must notice when the stream loses it."""
    scene = Scene(rig, direction)
    restore = scene.flow.sink.back_up()
    records: list[Spec] = []

    async def collect(message: Msg) -> None:
        records.append(json.loads(message.data))

    rig.broker.subscribe(f"$KV.{BUCKET}.>", collect)
    scene.flow.finish(count=1)
    scene.bridge.stop()
    write_record(rig, next(it for it in records if it["checkpoint"]["in_doubt"]))
    scene.bridge.start()
    scene.bridge.reaches("Running")
    scene.bridge.stop()
    restore()
    scene.read_sink_again()
    scene.resume()


def test_an_open_transaction_of_another_producer_is_no_loss(rig: Rig) -> None:
    scene = Scene(rig, "kafka-out")
    topic = scene.flow.sink
    assert isinstance(topic, Topic)
    producer = topic.producer({"transactional.id": rig.name, "transaction.timeout.ms": 900_000})
    producer.init_transactions(DEADLINE)
    producer.begin_transaction()
    topic.produce(producer, [Record(b"-", key=numbered(number).key) for number in range(32)])
    scene.flow.send(STEP)
    until("the bridge has written behind it", lambda: scene.bridge.status()["delivered"] == scene.flow.sent)
    scene.bridge.stop()
    scene.bridge.start()
    scene.bridge.reaches("Running")
    assert not scene.bridge.gaps() and not scene.bridge.metric("errors_total")
    producer.abort_transaction(DEADLINE)
    scene.flow.finish()


@pytest.mark.parametrize("direction", OUTWARD)
def test_a_sink_that_has_lost_only_its_position_gets_no_repeats(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.bridge.stop()
    name = f"weir-bridge.default_{rig.name}.{read_record(rig)['epoch']}"
    if direction == "kafka-out":
        rig.far.get(Kafka).admin.delete_consumer_groups([name])[name].result()
    else:
        assert rig.far.get(Valkey).client.delete(f"{scene.flow.sink.name}:{name}") == 1
    assert scene.resume("SinkReplaced") == [f"{scene.flow.source.name}: up to {STEP}"]


def test_a_redis_key_that_went_back_without_its_position(rig: Rig) -> None:
    scene = Scene(rig, "redis-out")
    client, key = rig.far.get(Valkey).client, scene.flow.sink.name
    dump = client.dump(key)
    scene.deliver()
    scene.bridge.stop()
    client.restore(key, 0, dump, replace=True)
    assert scene.resume("SinkRewound") == [f"{scene.flow.source.name}: up to {2 * STEP}"]


def test_a_partition_that_went_back_without_its_position(rig: Rig) -> None:
    """As after an unclean leader election."""
    scene = Scene(rig, "kafka-out")
    kafka = rig.far.get(Kafka)
    partition, copy = kafka.directory / f"data/{scene.flow.sink.name}-1", rig.directory / "partition"
    shutil.copytree(partition, copy, ignore=shutil.ignore_patterns("*index"))
    scene.deliver()
    scene.bridge.stop()
    kafka.kill()
    shutil.rmtree(partition)
    shutil.move(copy, partition)
    kafka.start()
    scene.read_sink_again()
    until("the first messages are read", lambda: has_arrived(scene.flow, range(STEP)))
    lost = {number for number in range(STEP, 2 * STEP) if (number % 32, "1") in {(it % 32, at) for it, at in scene.flow.arrived}}
    assert lost
    scene.flow.expected -= lost
    assert scene.resume("SinkRewound") == [f"{scene.flow.source.name}: up to {2 * STEP}"]
