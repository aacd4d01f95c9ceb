"""TLS, and failures to connect: they show in the status and heal without a restart."""

import pytest
from weirkit import until

from rig.kafka import Kafka
from rig.pki import PASSWORD, Pki
from rig.place import TLS
from rig.setup import DIRECTIONS, EXACTLY_ONCE, Rig
from rig.web import Receiver

WITH_SERVER = [direction for direction in DIRECTIONS if not direction.startswith("http")]


@pytest.mark.parametrize("direction", WITH_SERVER)
def test_mutual_tls(rig: Rig, direction: str) -> None:
    flow = rig.flow(direction)
    server = flow.far.server
    rig.secret("tls", {"ca.crt": Pki(rig.directory / "other-authority").ca.read_text()})
    address = {"brokers": [server.tls_address]} if isinstance(server, Kafka) else {"url": server.tls_address}
    bridge = rig.bridge(*flow.ends(tls=TLS, **address))
    flow.send(100)
    bridge.fails_with("Retrying", flow.far_unavailable)
    assert not flow.receive()
    rig.secret("tls", rig.far.pki.secret())
    flow.finish(exactly_once=direction in EXACTLY_ONCE)


@pytest.mark.parametrize("direction", [direction for direction in WITH_SERVER if not direction.startswith("kafka")])
def test_wrong_password(rig: Rig, direction: str) -> None:
    flow = rig.flow(direction)
    (rig.directory / "secrets/login/password").unlink()
    bridge = rig.bridge(*flow.ends())
    assert "login" in bridge.fails_with("Retrying", flow.far_unavailable)
    bridge.stop()
    rig.secret("login", {"password": "not-the-password"})
    bridge.start()
    assert "not-the-password" not in bridge.fails_with("Retrying", flow.far_unavailable) + bridge.log.read_text()
    assert bridge.metric("up") == 0 and bridge.metric("errors_total") > 0
    rig.secret("login", {"password": PASSWORD})
    flow.finish(exactly_once=direction in EXACTLY_ONCE)
    bridge.reaches("Running")
    assert bridge.metric("up") == 1


@pytest.mark.parametrize("direction", WITH_SERVER)
def test_unreachable_far_system(rig: Rig, direction: str) -> None:
    """First while the bridge is idle, then at its start."""
    flow = rig.flow(direction)
    bridge = rig.connect(flow)
    flow.far.server.kill()
    bridge.fails_with("Retrying", flow.far_unavailable)
    bridge.stop()
    bridge.start()
    bridge.fails_with("Retrying", flow.far_unavailable)
    flow.far.server.start()
    flow.finish(exactly_once=direction in EXACTLY_ONCE)
    bridge.reaches("Running")


@pytest.mark.parametrize("direction", ["redis-in", "redis-out"])
def test_unreachable_broker(rig: Rig, direction: str) -> None:
    flow = rig.flow(direction)
    rig.broker.kill()
    bridge = rig.bridge(*flow.ends())
    bridge.fails_with("Retrying", "SourceUnavailable", "SinkUnavailable", "StateUnavailable")
    rig.broker.start()
    flow.finish()
    bridge.reaches("Running")


def test_broker_restarts_while_the_sink_is_busy(rig: Rig) -> None:
    flow = rig.flow("http-out")
    assert isinstance(flow.sink, Receiver)
    bridge = rig.connect(flow)
    flow.sink.process.freeze()
    flow.send(100)
    consumer = f"CONSUMER.INFO.{flow.stream.name}.bridge_default_{bridge.name}"
    until("the bridge holds messages", lambda: rig.broker.api(consumer)["num_ack_pending"])
    rig.broker.kill()
    rig.broker.start()
    flow.sink.process.resume()
    flow.finish(exactly_once=False)
