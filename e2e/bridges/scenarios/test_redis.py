"""A Redis transaction continues after a failed command, and a user may lack the permission for one."""

from rig.flow import Flow
from rig.pki import USER
from rig.setup import Rig
from rig.valkey import RedisStream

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
