"""Limits of the server and the account that are lower than a bridge's own."""

import pytest

from rig.flow import collect, number_of, numbered
from rig.setup import Rig

pytestmark = pytest.mark.parametrize("program", ["weir", "nats-server"])


@pytest.mark.parametrize("batch", [1, 256, 100_000])
def test_max_request_batch(rig: Rig, program: str, batch: int) -> None:
    rig.start_broker(program, 1, jetstream=f"limits {{ max_request_batch: {batch} }}")
    flow = rig.flow("redis-out")
    flow.send(300)
    bridge = rig.connect(flow)
    flow.settle()
    assert "lastError" not in bridge.status()
    bridge.stop()
    bridge.start()
    flow.finish()


def test_messages_above_a_lowered_max_payload(rig: Rig, program: str) -> None:
    [server] = rig.start_broker(program, 1, "max_payload: 8MB").processes.values()
    stream, sink = rig.stream(), rig.place("redis")
    for number, size in enumerate([100, 5 << 20, 5 << 20, 100]):
        stream.write([numbered(number, size)])
    rig.broker.kill()
    server.config.write_text(server.config.read_text().replace("8MB", "1MB"))
    rig.broker.start()
    rig.bridge(stream.source(), sink.sink())
    assert list(map(number_of, collect(sink, 4))) == [0, 1, 2, 3]


@pytest.mark.parametrize("kind", ["stream", "nats"])
def test_payload_limit_of_the_account(rig: Rig, program: str, kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    account = "jetstream: enabled, limits: {max_payload: 8192}, users: [{user: u, password: p}]"
    rig.start_broker(program, 1, f"accounts {{ A {{ {account} }} }}\nno_auth_user: u")
    rig.connection = ["--no-context", "--server", rig.broker.address]
    monkeypatch.setenv("WEIR_BRIDGE_MAX_PAYLOAD", "8192")
    source, stream, dead = rig.place("redis"), rig.stream(), rig.stream()
    records = [numbered(number, size) for number, size in enumerate([100, 20_000, 7_700])]
    source.write(records)
    sink = stream.sink() if kind == "stream" else {"nats": {"subject": f"{stream.name}.a"}}
    rig.bridge(source.source(), sink, deadLetter=dead.dead_letter())
    assert list(map(number_of, collect(stream, 2))) == [0, 2]
    assert b"".join(part.payload or b"" for part in dead.read()) == records[1].payload
