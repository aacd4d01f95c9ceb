"""Failed transactions, a full server, and groups that others have used."""

from rig.flow import Flow, numbered
from rig.pki import USER
from rig.setup import Rig
from rig.valkey import RedisStream, Valkey

LAST_ID = f"{2**64 - 1}-{2**64 - 1}"


def redis_out(rig: Rig) -> tuple[Flow, RedisStream]:
    flow = rig.flow("redis-out")
    assert isinstance(flow.sink, RedisStream)
    return flow, flow.sink


def test_failed_entries_leave_the_position(rig: Rig) -> None:
    flow, sink = redis_out(rig)
    client = sink.server.client
    client.xadd(sink.name, {"data": "-last"}, id=LAST_ID)
    bridge = rig.connect(flow)
    flow.send(100)
    assert "exhausted" in bridge.fails_with("Retrying", "SinkUnavailable")
    sink.recreate()
    flow.finish()


def test_nothing_is_added_without_the_permission_for_transactions(rig: Rig) -> None:
    flow, sink = redis_out(rig)
    client = sink.server.client
    flow.send(100)
    client.execute_command("ACL", "SETUSER", USER, "-multi")
    try:
        bridge = rig.bridge(*flow.ends())
        assert "multi" in bridge.fails_with("Retrying", "SinkUnavailable")
        assert sink.progress() == 0
    finally:
        client.execute_command("ACL", "SETUSER", USER, "+multi")
    flow.finish()


def test_a_source_starts_at_maxmemory(rig: Rig) -> None:
    flow, client = rig.flow("redis-in"), rig.far.get(Valkey).client
    bridge = rig.connect(flow)
    bridge.stop()
    flow.send(100)
    client.config_set("maxmemory", 1)
    try:
        bridge.start()
        flow.finish(count=0)
    finally:
        client.config_set("maxmemory", 0)


def test_pending_entries_of_another_consumer(rig: Rig) -> None:
    flow, client = rig.flow("redis-in"), rig.far.get(Valkey).client
    bridge = rig.bridge(*flow.ends(group="shared"))
    bridge.reaches("Running")
    bridge.stop()
    flow.send(100)
    client.xreadgroup("shared", "crashed", {flow.source.name: ">"}, count=60)
    bridge.start()
    flow.finish()
    assert not bridge.gaps()
    assert [it["pending"] for it in client.xinfo_consumers(flow.source.name, "shared") if it["name"] == b"crashed"] == [0]


def test_a_restored_stream_reuses_its_ids(rig: Rig) -> None:
    flow, client = rig.flow("redis-in"), rig.far.get(Valkey).client

    def add(ids: range) -> None:
        for entry in ids:
            record = numbered(flow.sent)
            client.xadd(flow.source.name, {"data": record.payload, **record.headers}, id=f"{entry}-0")
            flow.expected.add(flow.sent)
            flow.sent += 1

    bridge = rig.connect(flow)
    restore = flow.source.back_up()
    add(range(1, 50))
    flow.settle()
    bridge.stop()
    restore()
    client = rig.far.get(Valkey).client
    add(range(1, 100))
    bridge.start()
    flow.finish()
    assert bridge.gaps() == [("SourceRewound", f"{flow.source.name}: after 49-0")]
