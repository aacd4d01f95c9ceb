"""Operations that must cause no alert and no finding. Each runs on a loaded cluster of three brokers."""

import signal
from collections.abc import Callable

from weirkit import until

from rig import Rig

LOAD_MESSAGES = 400


def leader(rig: Rig) -> str:
    client = rig.connect("admin")
    with client.socket:
        return str(client.call("$JS.API.STREAM.INFO.orders")["cluster"]["leader"])


def acknowledged(rig: Rig) -> int:
    client = rig.connect("admin")
    with client.socket:
        return int(client.call("$JS.API.CONSUMER.INFO.orders.billing")["ack_floor"]["stream_seq"])


def steady_load(rig: Rig) -> None:
    """Lasts until further messages are processed, which is longer than any alert waits."""
    first = until("the consumer answers", lambda: acknowledged(rig), (OSError, AssertionError))
    until("messages are processed", lambda: acknowledged(rig) > first + LOAD_MESSAGES, (OSError, AssertionError), pause=1, timeout=240)


def rolling_update(rig: Rig) -> None:
    for broker in rig.monitors:
        rig.restart(broker, signal.SIGTERM)
        rig.wait_until_healthy(broker)
    steady_load(rig)


def failover(rig: Rig) -> None:
    rig.restart(leader(rig), signal.SIGKILL)
    steady_load(rig)


OPERATIONS: dict[str, Callable[[Rig], None]] = {operation.__name__: operation for operation in (steady_load, rolling_update, failover)}
