"""Operations that must cause no alert and no finding. Each runs on a loaded cluster of three brokers."""

import signal
from collections.abc import Callable
from functools import partial

from weirkit import until

from drill_rig import Rig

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


def has_examined(rig: Rig, count: int) -> bool:
    return rig.examinations >= count


def rolling_update(rig: Rig) -> None:
    for broker in rig.monitors:
        # While `weir up` is frozen the broker stays away, as it does until its next pod has started.
        former, examined = rig.pid(broker), rig.examinations
        rig.up.freeze()
        rig.send(broker, signal.SIGTERM)
        until("weir doctor has looked meanwhile", partial(has_examined, rig, examined + 3))
        rig.up.resume()
        rig.wait_for_restart(broker, former)
        rig.wait_until_healthy(broker)
    steady_load(rig)


def failover(rig: Rig) -> None:
    rig.restart(leader(rig), signal.SIGKILL)
    steady_load(rig)


OPERATIONS: dict[str, Callable[[Rig], None]] = {operation.__name__: operation for operation in (steady_load, rolling_update, failover)}
