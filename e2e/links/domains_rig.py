"""Servers, a link that can be cut and throttled, and a minimal client, for `domains`."""

import contextlib
import itertools
import json
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

T = TypeVar("T")
DEADLINE = 120.0
HOST = "127.0.0.1"
BLOCK = 100


def reserved_ports() -> Iterator[int]:
    """Holds blocks of TCP ports by the UDP port of their first number, as `e2e/src/ports.rs` does."""
    with contextlib.ExitStack() as reservations:
        for first in range(25_000, 32_000, BLOCK):
            try:
                reservations.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind((HOST, first))
                for port in range(first, first + BLOCK):
                    socket.create_server((HOST, port)).close()
            except OSError:
                continue
            yield from range(first, first + BLOCK)


PORTS, PORTS_LOCK = reserved_ports(), threading.Lock()


def free_port() -> int:
    with PORTS_LOCK:
        return next(PORTS)


def until(what: str, look: Callable[[], T]) -> T:
    """Returns the first result that is true. Failed assertions and timeouts are tried again."""
    end, last = time.monotonic() + DEADLINE, ""
    while time.monotonic() < end:
        try:
            if found := look():
                return found
        except (AssertionError, OSError) as error:
            last = repr(error)
        time.sleep(0.1)
    raise AssertionError(f"{what}: {last}")


class Message(NamedTuple):
    reply: str
    headers: bytes
    payload: bytes


class Client:
    """One request or subscription at a time."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection((HOST, port), timeout=5)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.buffer = b""
        self.ids = itertools.count(1)
        self.socket.sendall(b'CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\n')

    def subscribe(self) -> tuple[int, str]:
        sid = next(self.ids)
        inbox = f"_INBOX.{self.socket.getsockname()[1]}.{sid}"
        self.socket.sendall(f"SUB {inbox} {sid}\r\n".encode())
        return sid, inbox

    def publish(self, subject: str, payload: bytes = b"", reply: str = "") -> None:
        line = " ".join(filter(None, ["PUB", subject, reply, str(len(payload))]))
        self.socket.sendall(line.encode() + b"\r\n" + payload + b"\r\n")

    def fill(self) -> None:
        data = self.socket.recv(1 << 20)
        if not data:
            raise ConnectionError("the server closed the connection")
        self.buffer += data

    def receive(self, sid: int) -> Message:
        while True:
            while (end := self.buffer.find(b"\r\n")) < 0:
                self.fill()
            verb, *fields = self.buffer[:end].decode().split()
            size = int(fields.pop()) + 2 if verb in ("MSG", "HMSG") else 0
            while len(self.buffer) < end + 2 + size:
                self.fill()
            body, self.buffer = self.buffer[end + 2 : end + size], self.buffer[end + 2 + size :]
            if verb == "PING":
                self.socket.sendall(b"PONG\r\n")
            elif size and int(fields[1]) == sid:
                split = int(fields.pop()) if verb == "HMSG" else 0
                return Message("".join(fields[2:]), body[:split], body[split:])

    def request(self, subject: str, payload: bytes = b"") -> Message:
        sid, inbox = self.subscribe()
        self.publish(subject, payload, inbox)
        try:
            answer = self.receive(sid)
        finally:
            self.socket.sendall(f"UNSUB {sid}\r\n".encode())
        assert not answer.headers.startswith(b"NATS/1.0 503"), f"no responders on {subject}"
        return answer

    def call(self, subject: str, body: object = None) -> Any:
        payload = body if isinstance(body, bytes) else b"" if body is None else json.dumps(body).encode()
        answer = json.loads(self.request(subject, payload).payload)
        assert "error" not in answer, f"{subject}: {answer['error']}"
        return answer


class Link:
    """A TCP proxy in front of a leafnode port."""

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


class Side:
    """The servers of one JetStream domain."""

    def __init__(self, domain: str, program: str, leafnodes: list[str], directory: Path) -> None:
        self.domain, self.program, self.size = domain, program, len(leafnodes)
        self.api = f"$JS.{domain}.API"
        self.ports = [free_port() for _ in leafnodes]
        self.processes = []
        routes = [f"{HOST}:{free_port()}" for _ in leafnodes]
        for number, block in enumerate(leafnodes):
            name = f"{domain}{number}"
            config = f"""
                server_name: {name}
                listen: "{HOST}:{self.ports[number]}"
                jetstream {{ store_dir: "{directory / name}", domain: {domain} }}
                leafnodes {{ {block} }}
            """
            if self.size > 1:
                urls = json.dumps([f"nats://{route}" for route in routes])
                config += f'cluster {{ name: {domain}, listen: "{routes[number]}", routes: {urls} }}\n'
            path = directory / f"{name}.conf"
            path.write_text(config)
            with (directory / f"{name}.log").open("w") as log:
                self.processes.append(subprocess.Popen([program, "-c", path], stdout=log, stderr=log))

    def connect(self) -> None:
        self.client = until(f"{self.domain} listens", lambda: Client(self.ports[-1]))

    def stop(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()
