"""The servers under comparison, and the clients that observe them."""

import contextlib
import os
import queue
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from paho.mqtt import client as paho
from paho.mqtt.enums import CallbackAPIVersion, MQTTProtocolVersion
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from paho.mqtt.subscribeoptions import SubscribeOptions

HOST = "127.0.0.1"
DEADLINE = 60
END = "end"


@dataclass(frozen=True)
class Server:
    """A running server, and the MQTT version ("311" or "5") that clients speak to it."""

    port: int
    nats_port: int
    version: str

    def run(self, program: str, *arguments: str) -> str:
        """The output of one of Mosquitto's clients."""
        command = [program, "-h", HOST, "-p", str(self.port), "-V", self.version, *arguments]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=DEADLINE).stdout


@contextlib.contextmanager
def serve(name: str, version: str) -> Iterator[Server]:
    """Runs weir, nats-server or mosquitto. Prints its log if the block fails."""
    with socket.create_server((HOST, 0)) as first, socket.create_server((HOST, 0)) as second:
        server = Server(first.getsockname()[1], second.getsockname()[1], version)
    with tempfile.TemporaryDirectory() as directory:
        config, log = Path(directory, "server.conf"), Path(directory, "server.log")
        if name == "mosquitto":
            program = name
            config.write_text(f"listener {server.port} {HOST}\nallow_anonymous true\nset_tcp_nodelay true\n")
        else:
            program = os.environ["WEIR_SERVER" if name == "weir" else "NATS_SERVER"]
            config.write_text(
                f'server_name: compare\nlisten: "{HOST}:{server.nats_port}"\n'
                f'jetstream {{ store_dir: "{directory}" }}\nmqtt {{ listen: "{HOST}:{server.port}" }}\n'
            )
        with log.open("w") as output, subprocess.Popen([program, "-c", config], stdout=output, stderr=output) as process:
            try:
                for port in [server.port] if name == "mosquitto" else [server.port, server.nats_port]:
                    await_listener(port, process)
                yield server
            except Exception:
                print(f"--- log of {name}\n{log.read_text()[-3000:]}")
                raise
            finally:
                process.kill()


def await_listener(port: int, process: subprocess.Popen[bytes]) -> None:
    deadline = time.monotonic() + DEADLINE
    while process.poll() is None and time.monotonic() < deadline:
        with contextlib.suppress(ConnectionRefusedError), socket.create_connection((HOST, port)):
            return
        time.sleep(0.02)
    raise RuntimeError(f"the server does not listen on port {port}")


def properties(packet: int, **values: object) -> Properties:
    result = Properties(packet)  # type: ignore[no-untyped-call]
    for name, value in values.items():
        setattr(result, name, value)
    return result


@dataclass(frozen=True)
class Message:
    topic: str
    payload: bytes
    qos: int
    retain: bool
    duplicate: bool
    properties: dict[str, Any]


class Device:
    """A Paho client whose calls wait for their answers. Keyword arguments in upper camel case are MQTT 5.0 properties."""

    def __init__(
        self,
        server: Server,
        client_id: str,
        *,
        persistent: bool = False,
        acknowledges: bool = True,
        will: tuple[str, str, int, bool, Properties | None] | None = None,
        **values: object,
    ) -> None:
        self.is_v5 = server.version == "5"
        self.answers: queue.Queue[Any] = queue.Queue()
        self.messages: queue.Queue[paho.MQTTMessage] = queue.Queue()
        self.closure: queue.Queue[object] = queue.Queue()
        self.client = client = paho.Client(
            CallbackAPIVersion.VERSION2,
            client_id,
            clean_session=None if self.is_v5 else not persistent,
            protocol=MQTTProtocolVersion.MQTTv5 if self.is_v5 else MQTTProtocolVersion.MQTTv311,
            reconnect_on_failure=False,
            manual_ack=not acknowledges,
        )
        client.on_connect = lambda _client, _data, flags, reason, _properties: self.answers.put((flags, reason))
        client.on_subscribe = client.on_unsubscribe = lambda _client, _data, _id, reasons, _properties: self.answers.put(reasons)
        client.on_publish = lambda _client, _data, _id, reason, _properties: self.answers.put(reason)
        client.on_message = lambda _client, _data, message: self.messages.put(message)
        client.on_disconnect = lambda _client, _data, _flags, reason, _properties: self.closure.put(reason)
        if will:
            client.will_set(*will)
        if self.is_v5:
            expiry: dict[str, object] = {"SessionExpiryInterval": 600} if persistent else {}
            client.connect(HOST, server.port, clean_start=not persistent, properties=properties(PacketTypes.CONNECT, **expiry | values))
        else:
            client.connect(HOST, server.port)
        client.loop_start()
        flags, reason = self.answers.get(timeout=DEADLINE)
        if reason.is_failure:
            raise RuntimeError(f"{client_id} was refused: {reason}")
        self.session_present: bool = flags.session_present

    def subscribe(self, topic: str, qos: int, options: SubscribeOptions | None = None, **values: object) -> list[int]:
        listed = properties(PacketTypes.SUBSCRIBE, **values) if values else None
        self.client.subscribe(topic, 0 if options else qos, options, listed)
        return [reason.value for reason in self.answers.get(timeout=DEADLINE)]

    def unsubscribe(self, topic: str) -> list[int]:
        self.client.unsubscribe(topic)
        return [reason.value for reason in self.answers.get(timeout=DEADLINE)]

    def publish(self, topic: str, payload: str | bytes, qos: int, retain: bool = False, **values: object) -> int:
        self.client.publish(topic, payload, qos, retain, properties(PacketTypes.PUBLISH, **values) if values else None)
        return int(self.answers.get(timeout=DEADLINE).value)

    def receive(self) -> Message:
        it = self.messages.get(timeout=DEADLINE)
        names = [name.replace(" ", "") for name in it.properties.names] if it.properties else []
        listed = {name: getattr(it.properties, name) for name in names if hasattr(it.properties, name)}
        return Message(it.topic, bytes(it.payload), it.qos, bool(it.retain), bool(it.dup), listed)

    def until_end(self) -> list[Message]:
        """The messages before the one whose payload is END."""
        messages = []
        while (message := self.receive()).payload != END.encode():
            messages.append(message)
        return messages

    def closed(self) -> None:
        self.closure.get(timeout=DEADLINE)
        self.client.loop_stop()

    def disconnect(self) -> None:
        """Leaves once the server has processed all that was sent."""
        self.unsubscribe("nothing")
        self.client.disconnect()
        self.closed()

    def vanish(self) -> None:
        """Ends the connection without DISCONNECT."""
        connection = self.client.socket()
        assert isinstance(connection, socket.socket)
        connection.shutdown(socket.SHUT_RDWR)
        self.closed()


class Application:
    """A NATS client that subscribes to everything."""

    def __init__(self, server: Server) -> None:
        self.socket = socket.create_connection((HOST, server.nats_port), DEADLINE)
        self.input = self.socket.makefile("rb")
        self.socket.sendall(b'CONNECT {"verbose":false,"headers":true,"echo":false}\r\nSUB > 1\r\nPING\r\n')
        while self.line() != [b"PONG"]:
            pass

    def line(self) -> list[bytes]:
        words = self.input.readline().split()
        if not words:
            raise RuntimeError("the NATS connection was closed")
        if words == [b"PING"]:
            self.socket.sendall(b"PONG\r\n")
        return words

    def publish(self, subject: str, payload: str) -> None:
        self.socket.sendall(f"PUB {subject} {len(payload.encode())}\r\n{payload}\r\n".encode())

    def receive(self) -> tuple[str, list[str], bytes]:
        """Subject, Nmqtt-Pub header lines and payload of the next message that is not the server's own."""
        while True:
            words = self.line()
            if words[0] not in (b"MSG", b"HMSG"):
                continue
            data = self.input.read(int(words[-1]) + 2)[:-2]
            size = int(words[-2]) if words[0] == b"HMSG" else 0
            if not words[1].startswith((b"$MQTT", b"$JS", b"$SYS", b"_INBOX")):
                marks = [line for line in data[:size].decode().splitlines() if line.startswith("Nmqtt-Pub")]
                return words[1].decode(), marks, data[size:]
