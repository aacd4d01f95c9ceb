"""Starts what a scenario asks for, and ends it afterwards."""

from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from rig.artemis import Artemis
from rig.bridge import Bridge
from rig.broker import Broker, Stream
from rig.flow import Flow
from rig.kafka import Kafka
from rig.pki import PASSWORD, TOKEN, USER, Pki
from rig.place import Place, Server, Spec, unique_name
from rig.rabbitmq import RabbitMq
from rig.valkey import Valkey
from rig.web import Caller, Receiver

SYSTEMS: dict[str, Callable[[Path, Pki], Server]] = {"kafka": Kafka, "redis": Valkey, "rabbitmq": RabbitMq, "jms": Artemis}
# "in" is from the far system into a stream.
DIRECTIONS = [f"{system}-{way}" for system in [*SYSTEMS, "http"] for way in ["in", "out"]]
EXACTLY_ONCE = DIRECTIONS[:4]


class FarSystems(ExitStack):
    """The servers that take long to start. Each starts at its first use, and scenarios share it."""

    def __init__(self, directory: Path) -> None:
        super().__init__()
        self.directory, self.pki = directory, Pki(directory / "pki")
        self.servers: dict[object, Server] = {}

    def get[S: Server](self, kind: Callable[[Path, Pki], S]) -> S:
        if kind not in self.servers:
            directory = self.directory / kind.__name__.lower()
            directory.mkdir(exist_ok=True)
            self.servers[kind] = kind(directory, self.pki)
            self.callback(self.servers[kind].close)
        self.servers[kind].start()
        return self.servers[kind]  # type: ignore[return-value]


class Rig(ExitStack):
    """The broker, places, Secrets and bridges of one scenario."""

    def __init__(self, directory: Path, far: FarSystems) -> None:
        super().__init__()
        self.directory, self.far, self.name = directory, far, unique_name()
        self.bridges: list[Bridge] = []
        self.started_broker: Broker | None = None
        # Replaces the connection flags of the bridges.
        self.connection: list[str] = []
        self.secret("login", {"username": USER, "password": PASSWORD})
        self.secret("tls", far.pki.secret())
        self.secret("http", {"tokens": f"{TOKEN}\n"})

    def secret(self, name: str, data: dict[str, str]) -> None:
        directory = self.directory / "secrets" / name
        directory.mkdir(parents=True, exist_ok=True)
        for key, value in data.items():
            (directory / "next").write_text(value)
            (directory / "next").replace(directory / key)

    def serve[S: Server](self, server: S) -> S:
        self.callback(server.close)
        server.start()
        return server

    def own[P: Place](self, place: P) -> P:
        self.callback(place.close)
        return place

    def start_broker(self, program: str, size: int, settings: str = "", jetstream: str = "") -> Broker:
        self.started_broker = self.serve(Broker(self.directory, program, size, settings, jetstream))
        return self.started_broker

    @property
    def broker(self) -> Broker:
        """One Weir server, unless the scenario has started another broker."""
        return self.started_broker or self.start_broker("weir", 1)

    def stream(self, **config: object) -> Stream:
        return self.broker.place(**config)

    def place(self, direction: str) -> Place:
        if direction.startswith("http"):
            return self.serve(Caller(self.directory) if direction == "http-in" else Receiver(self.directory)).place()
        return self.own(self.far.get(SYSTEMS[direction.split("-")[0]]).place())

    def flow(self, direction: str, **stream_config: object) -> Flow:
        far, stream = self.place(direction), self.stream(**stream_config)
        return Flow(far, stream) if direction.endswith("-in") else Flow(stream, far)

    def bridge(self, source: Spec, sink: Spec, name: str | None = None, **spec: object) -> Bridge:
        """Starts an instance. Without a name, all instances of a scenario are of the same Bridge."""
        servers = [word for url in self.broker.urls for word in ("--server", url)]
        arguments = ["--secrets", str(self.directory / "secrets"), *(self.connection or ["--no-context", *servers])]
        log = self.directory / f"bridge{len(self.bridges)}.log"
        bridge = Bridge(log, name or self.name, {"source": source, "sink": sink, **spec}, arguments)
        self.bridges.append(bridge)
        self.callback(bridge.kill)
        bridge.start()
        return bridge

    def connect(self, flow: Flow, **spec: object) -> Bridge:
        """Starts an instance for the flow and waits until it runs."""
        source, sink = flow.ends()
        bridge = self.bridge(source, sink, self.name, **spec)
        bridge.reaches("Running")
        return bridge
