"""Minimal NATS, WebSocket and MQTT clients. They read only when asked and never reconnect, so they hide nothing that a broker does."""

import base64
import itertools
import os
import socket
import threading
from collections.abc import Iterable

from weirkit import DEADLINE, HOST, Client, Message

PASSWORD = "secret"
READ_BYTES = 120_000


class Input:
    """Reads exact amounts from a socket. A caller that takes only whole frames can repeat a read after a timeout."""

    def __init__(self, source: socket.socket) -> None:
        self.source = source
        self.buffer = bytearray()

    def peek(self, size: int) -> bytes:
        while len(self.buffer) < size:
            data = self.source.recv(READ_BYTES)
            if not data:
                raise ConnectionError("the server closed the connection")
            self.buffer += data
        return bytes(self.buffer[:size])

    def take(self, size: int) -> bytes:
        taken = self.peek(size)
        del self.buffer[:size]
        return taken


class NatsClient(Client):
    """One thread may read while another writes. An -ERR raises ConnectionError."""

    def __init__(self, port: int, user: str) -> None:
        self._writing = threading.Lock()
        self._inbox, self._requests = "", itertools.count()
        super().__init__(port, DEADLINE, "", HOST, **{"user": user, "pass": PASSWORD})
        self.flush()

    def send(self, data: bytes) -> None:
        with self._writing:
            super().send(data)

    def operation(self, timeout: float | None = None) -> Message | str:
        operation = super().operation(timeout)
        if isinstance(operation, str) and operation.startswith("-ERR"):
            raise ConnectionError(operation)
        return operation

    def request(self, subject: str, payload: bytes = b"", headers: Iterable[tuple[str, object]] = ()) -> Message:
        """Like the client libraries, uses one subscription for all replies."""
        if not self._inbox:
            self._inbox = f"_INBOX.{os.urandom(8).hex()}"
            self.subscribe(f"{self._inbox}.*")
        reply = f"{self._inbox}.{next(self._requests)}"
        self.publish(subject, payload, reply, headers)
        while (answer := self.receive()).subject != reply:
            pass
        assert not answer.headers.startswith(b"NATS/1.0 503"), f"no responders on {subject}"
        return answer

    def next_payload(self) -> bytes:
        return self.receive().payload


class WebSocketClient(NatsClient):
    """NATS in the binary frames of RFC 6455."""

    FINAL, MASKED, BINARY, CLOSE = 0x80, 0x80, 2, 8
    # These lengths announce a length field of 2 and of 8 bytes.
    SHORT, LONG = 126, 127

    def _open_transport(self) -> None:
        self._frames = Input(self.socket)
        key = base64.b64encode(os.urandom(16)).decode()
        upgrade = f"Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Key: {key}\r\nSec-WebSocket-Version: 13"
        self.socket.sendall(f"GET / HTTP/1.1\r\nHost: {HOST}\r\n{upgrade}\r\n\r\n".encode())
        head = b""
        while not head.endswith(b"\r\n\r\n"):
            head += self._frames.take(1)
        if not head.startswith(b"HTTP/1.1 101"):
            raise ConnectionError(head.decode().splitlines()[0])

    def send(self, data: bytes) -> None:
        size = len(data)
        if size < self.SHORT:
            code, length = size, b""
        elif size < 1 << 16:
            code, length = self.SHORT, size.to_bytes(2)
        else:
            code, length = self.LONG, size.to_bytes(8)
        # A mask of zeros leaves the data as it is.
        super().send(bytes([self.FINAL | self.BINARY, self.MASKED | code]) + length + bytes(4) + data)

    def _fill(self, timeout: float) -> None:
        self.socket.settimeout(timeout)
        flags, size = self._frames.peek(2)
        head = 2 + {self.SHORT: 2, self.LONG: 8}.get(size, 0)
        if size >= self.SHORT:
            size = int.from_bytes(self._frames.peek(head)[2:])
        data, opcode = self._frames.take(head + size)[head:], flags & 0x0F
        if opcode == self.CLOSE:
            raise ConnectionError(f"the server closed the WebSocket: {data[2:].decode(errors='replace')}")
        if opcode <= self.BINARY:
            self._input += data


def mqtt_string(text: str) -> bytes:
    return len(text).to_bytes(2) + text.encode("ascii")


class MqttClient:
    """MQTT 3.1.1 at QoS 0 with a clean session. It takes NATS subjects without wildcards in place of topics."""

    CONNECT, CONNACK, PUBLISH, SUBSCRIBE, SUBACK = 0x10, 0x20, 0x30, 0x82, 0x90
    # The protocol level; the flags for a user, a password and a clean session; no keep-alive.
    CONNECT_OPTIONS = bytes([4, 0xC2, 0, 0])
    PACKET_ID, QOS_0 = b"\0\1", b"\0"

    def __init__(self, port: int, user: str) -> None:
        self.socket = socket.create_connection((HOST, port), DEADLINE)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._input = Input(self.socket)
        login = b"".join(map(mqtt_string, (os.urandom(8).hex(), user, PASSWORD)))
        self._send(self.CONNECT, mqtt_string("MQTT") + self.CONNECT_OPTIONS + login)
        if code := self._receive(self.CONNACK)[-1]:
            raise ConnectionError(f"MQTT connection refused with code {code}")

    def subscribe(self, subject: str) -> None:
        self._send(self.SUBSCRIBE, self.PACKET_ID + mqtt_string(subject.replace(".", "/")) + self.QOS_0)
        if code := self._receive(self.SUBACK)[-1]:
            raise ConnectionError(f"MQTT subscription refused with code {code}")

    def publish(self, subject: str, payload: bytes) -> None:
        self._send(self.PUBLISH, mqtt_string(subject.replace(".", "/")) + payload)

    def next_payload(self) -> bytes:
        body = self._receive(self.PUBLISH)
        return body[2 + int.from_bytes(body[:2]) :]

    def _send(self, kind: int, body: bytes) -> None:
        head, size = [kind], len(body)
        while size > 0x7F:
            head.append(size & 0x7F | 0x80)
            size >>= 7
        self.socket.sendall(bytes([*head, size]) + body)

    def _receive(self, kind: int) -> bytes:
        """The body of the next packet of that kind."""
        while True:
            head = self._input.peek(2)
            while head[-1] & 0x80:
                head = self._input.peek(len(head) + 1)
            size = sum((digit & 0x7F) << (7 * place) for place, digit in enumerate(head[1:]))
            body = self._input.take(len(head) + size)[len(head) :]
            if head[0] & 0xF0 == kind:
                return body


Connection = NatsClient | MqttClient
