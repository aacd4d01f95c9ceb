"""Ports for servers that must be found again at the same address after a restart.

A process reserves a block of TCP ports by holding the UDP port with the block's first number. `e2e/src/ports.rs` does the same, so
Rust and Python tests can run at the same time.
"""

import contextlib
import socket
import threading
from collections.abc import Iterator

HOST = "127.0.0.1"
# Below the range from which Linux assigns the ports of outgoing connections.
PORTS = range(18_000, 32_000)
BLOCK = 100


def _reserved() -> Iterator[int]:
    with contextlib.ExitStack() as reservations:
        for first in PORTS[::BLOCK]:
            try:
                reservations.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind((HOST, first))
                for port in range(first, first + BLOCK):
                    socket.create_server((HOST, port)).close()
            except OSError:
                continue
            yield from range(first, first + BLOCK)
    raise RuntimeError(f"no free ports in {PORTS}")


_ports, _lock = _reserved(), threading.Lock()


def free_port() -> int:
    """A loopback port that nothing listens on and that no other test gets."""
    with _lock:
        return next(_ports)
