"""Positions in the formats of release 0.1.0. The fixtures of e2e/compatibility/upgrade have those of Redis, written by that release."""

from dataclasses import replace
from datetime import datetime
from typing import Any

import pytest
from confluent_kafka import Consumer, TopicPartition
from weirkit import DEADLINE, until

from rig.broker import wait
from rig.kafka import Topic
from rig.place import Spec
from rig.scene import BUCKET, STEP, Scene, read_record, write_record
from rig.setup import EXACTLY_ONCE, Rig

EPOCH = "0123456789ab"
# The messages of the last window.
TAIL = 10


def write_lease(rig: Rig, started: str, checkpoint: Spec) -> None:
    wait(rig.broker.client.jetstream().create_key_value(bucket=BUCKET))
    progress: Spec = {"filters": [], "positions": {}}
    write_record(
        rig, {"format": 1, "owner": "ba9876543210", "epoch": EPOCH, "started": started, "checkpoint": checkpoint, "progress": progress}
    )


def nanoseconds(time: str) -> int:
    seconds, _, fraction = time.removesuffix("Z").partition(".")
    return int(datetime.fromisoformat(f"{seconds}+00:00").timestamp()) * 10**9 + int(fraction.ljust(9, "0"))


@pytest.mark.parametrize("acknowledged", [STEP, STEP - TAIL], ids=["stopped", "crashed"])
def test_kafka_sink(rig: Rig, acknowledged: int) -> None:
    """The position is the metadata of a group's offset for partition 0, and that offset is the stream's sequence."""
    flow = rig.flow("kafka-out")
    stream, topic, name = flow.source.name, flow.sink, f"weir-bridge.default_{rig.name}.{EPOCH}"
    assert isinstance(topic, Topic)
    flow.send(STEP)
    time = nanoseconds(rig.broker.api(f"STREAM.MSG.GET.{stream}", {"seq": STEP})["message"]["time"])
    producer = topic.producer({"transactional.id": name, "partitioner": "murmur2_random"})
    producer.init_transactions(DEADLINE)
    producer.begin_transaction()
    topic.produce(producer, [replace(it, key=f"{stream}.".encode() + (it.key or b"")) for it in flow.source.read()])
    producer.commit_transaction(DEADLINE)
    topic.commit_metadata(name, STEP, f'{{"log":"{stream}","offset":{STEP},"time":{time}}}')
    consumer = f"bridge_default_{rig.name}"
    config = {"durable_name": consumer, "deliver_policy": "all", "ack_policy": "all"}
    rig.broker.api(f"CONSUMER.CREATE.{stream}.{consumer}", {"stream_name": stream, "config": config})
    rig.broker.api(f"CONSUMER.RESET.{stream}.{consumer}", {"seq": acknowledged + 1})
    write_lease(rig, stream, {"positions": {}, "in_doubt": None})

    flow.send(STEP)
    bridge = rig.connect(flow, start={"position": "latest"})
    flow.finish()
    assert not bridge.gaps()


@pytest.mark.parametrize("end", ["stopped", "crashed"])
def test_kafka_source(rig: Rig, end: str) -> None:
    """The checkpoint has an offset and a timestamp for each partition. After a crash, half of the last window is stored."""
    flow = rig.flow("kafka-in", duplicate_window=10**8)
    topic, stream, bridge_id = flow.source, flow.stream, f"default_{rig.name}"
    assert isinstance(topic, Topic)
    flow.send(STEP)
    records: list[Any] = []
    while len(records) < STEP:
        records += topic.consumer.consume(STEP - len(records), DEADLINE)
    records.sort(key=lambda it: (it.partition(), it.offset()))
    tag = "".join(filter(str.isalnum, topic.server.admin.list_topics(timeout=DEADLINE).cluster_id or ""))[:6]
    positions = [{"log": f"{topic.name}/{it.partition()}@{tag}", "offset": it.offset(), "time": it.timestamp()[1]} for it in records]
    settled, stored = (STEP, STEP) if end == "stopped" else (STEP - TAIL, STEP - TAIL // 2)
    for record, at in zip(records[:stored], positions, strict=False):
        headers = {name: value.decode() for name, value in record.headers()}
        headers["Nats-Msg-Id"] = f"{bridge_id}:{at['log']}:{at['offset']}:{at['time']}"
        headers["Weir-Origin"] = f"{topic.name}/{record.partition()}:{at['offset']}"
        wait(rig.broker.client.jetstream().publish(f"{stream.name}.in", record.value(), headers=headers))
    group = Consumer(topic.server.client | {"group.id": f"weir-bridge.{bridge_id}"})
    offsets = {it.partition(): it.offset() + 1 for it in records[:settled]}
    group.commit(offsets=[TopicPartition(topic.name, *it) for it in offsets.items()], asynchronous=False)
    group.close()
    window = {"base": settled, "horizon": STEP, "subject": f"{stream.name}.in", "runs": positions[-1:]}
    in_doubt = {"stream_created": nanoseconds(stream.info()["created"]), **window} if end == "crashed" else None
    held = {at["log"]: [at["offset"], at["time"]] for at in positions[:settled]}
    write_lease(rig, f"{topic.name} None", {"positions": held, "in_doubt": in_doubt})

    flow.send(STEP)
    bridge = rig.connect(flow, start={"position": "latest"})
    flow.finish()
    assert not bridge.gaps()


def downgrade(scene: Scene) -> None:
    """Removes what release 0.1.0 does not store."""
    record = read_record(scene.rig)
    del record["history"], record["checkpoint"]["receipts"]
    write_record(scene.rig, record)


@pytest.mark.parametrize("direction", EXACTLY_ONCE)
def test_record_without_history(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.bridge.stop()
    downgrade(scene)
    scene.resume()


@pytest.mark.parametrize("when", ["before", "after"])
@pytest.mark.parametrize("direction", EXACTLY_ONCE)
def test_sink_restored_around_the_first_start(rig: Rig, direction: str, when: str) -> None:
    scene = Scene(rig, direction)
    restore = scene.back_up(scene.flow.sink.back_up)
    downgrade(scene)
    if when == "after":
        scene.bridge.start()
        scene.bridge.reaches("Running")
        scene.bridge.stop()
    restore()
    scene.read_sink_again()
    scene.resume()


@pytest.mark.parametrize("direction", ["kafka-in", "redis-in"])
def test_stream_recreated_before_the_first_start(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.bridge.stop()
    downgrade(scene)
    scene.flow.sink.recreate()
    assert all(": up to " in text for text in scene.resume("SinkReplaced"))


@pytest.mark.parametrize("direction", EXACTLY_ONCE)
def test_a_refill_does_not_go_before_the_first_start(rig: Rig, direction: str) -> None:
    """Nobody has recorded where the earlier release began."""
    scene = Scene(rig, direction)
    scene.bridge.stop()
    downgrade(scene)
    scene.restart()
    scene.bridge.stop()
    scene.recreate_sink()
    scene.flow.expected -= set(range(STEP))
    assert all(": up to " in text for text in scene.resume("SinkReplaced"))


def test_a_recreated_work_queue_is_not_refilled(rig: Rig) -> None:
    scene = Scene(rig, "redis-in", retention="workqueue")
    scene.bridge.stop()
    downgrade(scene)
    scene.flow.sink.recreate()
    scene.resume("SinkReplaced")


def test_a_drained_work_queue_is_no_loss(rig: Rig) -> None:
    scene = Scene(rig, "redis-in", retention="workqueue")
    until("the work queue is empty", lambda: scene.flow.stream.info()["state"]["messages"] == 0)
    scene.bridge.stop()
    downgrade(scene)
    scene.resume()
