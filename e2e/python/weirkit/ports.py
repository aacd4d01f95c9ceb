"""Ports for servers that must be found again at the same address after a restart.

A process reserves a block of TCP ports by holding the UDP port with the block's first number. `e2e/src/ports.rs` does the same, so
Rust and Python tests can run at the same time.
"""

import contextlib
import socket
import threading
from collections.abc import Iterator, Sequence

HOST = "127.0.0.1"
# Below the range from which Linux assigns the ports of outgoing connections.
PORTS = range(18_000, 32_000)
BLOCK = 100
# From the client port of a broker of `weir up` to itself, its route port and its monitoring port.
UP_OFFSETS = (0, 2000, 4000)

_reservations: list[socket.socket] = []


def _reserve(offsets: Sequence[int]) -> int:
    """Reserves a block at each of these offsets from the returned port."""
    for first in range(PORTS.start, PORTS.stop - max(offsets), BLOCK):
        with contextlib.suppress(OSError), contextlib.ExitStack() as attempt:
            blocks = [attempt.enter_context(socket.socket(type=socket.SOCK_DGRAM)) for _ in offsets]
            for block, offset in zip(blocks, offsets, strict=True):
                block.bind((HOST, first + offset))
                for port in range(first + offset, first + offset + BLOCK):
                    socket.create_server((HOST, port)).close()
            attempt.pop_all()
            _reservations.extend(blocks)
            return first
    raise RuntimeError(f"no free ports in {PORTS}")


def _single_ports() -> Iterator[int]:
    while True:
        first = _reserve([0])
        yield from range(first, first + BLOCK)


_ports, _lock = _single_ports(), threading.Lock()


def free_port() -> int:
    """A loopback port that nothing listens on and that no other test gets."""
    with _lock:
        return next(_ports)


def free_up_port() -> int:
    """A value for `weir up --port`, such that all ports which it derives from it are free and no other test gets them."""
    return _reserve(UP_OFFSETS)
