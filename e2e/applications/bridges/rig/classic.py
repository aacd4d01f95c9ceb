"""ActiveMQ Classic, through its OpenWire client in java/ClassicClient.java."""

from pathlib import Path

from weirkit import HOST, Process, free_port, until

from rig.artemis import Destination, JmsError, JmsServer, decode
from rig.pki import Pki
from rig.place import Record
from rig.tools import JAVA, TOOLS

BROKER = Path(__file__).parent.parent / "java/classic/ClassicBroker.java"


class Classic(JmsServer):
    def __init__(self, directory: Path, _: Pki) -> None:
        self.ports = free_port(), free_port()
        openwire, self.address = f"tcp://{HOST}:{self.ports[0]}", f"amqp://{HOST}:{self.ports[1]}"
        # As the manual asks. By default, OpenWire clients get a message's whole AMQP encoding as its body.
        amqp = f"{self.address}?transport.transformer=jms"
        command = [*JAVA, "-cp", f"{TOOLS}/classic/*", str(BROKER), str(directory), openwire, amqp]
        self.process = Process(directory / "classic.log", command)
        self.start_client(directory, "ClassicClient", openwire)

    def start(self) -> None:
        self.process.start(*self.ports)
        until("Classic serves", lambda: not self.call("create", "queue", "probe"), (JmsError,))

    def place(self, kind: str = "queue") -> ClassicDestination:
        return ClassicDestination(self, kind)


class ClassicDestination(Destination):
    def read(self) -> list[Record]:
        return [decode(message) for message in self.call("drain")]
