"""A network link that can be cut and throttled."""

import contextlib
import socket
import threading
import time

from weirkit.ports import HOST


class Proxy:
    """Forwards TCP connections from `port` to `target`."""

    def __init__(self, target: int) -> None:
        self.target = target
        self.listener = socket.create_server((HOST, 0))
        self.port: int = self.listener.getsockname()[1]
        self.is_cut = False
        self.bytes_per_second = 0
        self.connections = 0
        self.sockets: list[socket.socket] = []
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            near, _ = self.listener.accept()
            with contextlib.suppress(OSError):
                if not self.is_cut:
                    far = socket.create_connection((HOST, self.target))
                    self.connections += 1
                    self.sockets += [near, far]
                    for ends in ((near, far), (far, near)):
                        ends[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                        threading.Thread(target=self.pump, args=ends, daemon=True).start()
                    continue
            near.close()

    def pump(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(16384):
                sink.sendall(data)
                if rate := self.bytes_per_second:
                    time.sleep(len(data) / rate)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def cut(self) -> None:
        self.is_cut = True
        while self.sockets:
            with contextlib.suppress(OSError):
                self.sockets.pop().shutdown(socket.SHUT_RDWR)
