"""Local brokers with one stream, and a client of its leader."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from weirkit import Client, Cluster, Message, until

# A cluster that has no leader yet may drop a request.
FORMING_TIMEOUT_SECONDS = 3
# Fixed, so that the counts do not depend on the number of cores.
WORKERS = 2
WARM_UP = 200
OPERATIONS = 2000
FSYNC, NO_FSYNC = "always", "2m"


class Requester(Client):
    """Uses one inbox for all requests, as client libraries do."""

    def __init__(self, port: int) -> None:
        super().__init__(port)
        self.port = port
        _, self.reply = self.inbox()

    def response(self) -> Message:
        message = self.receive()
        if message.headers or b'"error":' in message.payload:
            raise RuntimeError(f"a request failed: {message}")
        return message

    def request(self, subject: str, payload: bytes = b"", headers: Iterable[tuple[str, object]] = ()) -> Message:
        self.publish(subject, payload, self.reply, headers)
        return self.response()


@contextmanager
def deploy(cluster: Cluster, tracer: list[str], stream: dict[str, object]) -> Iterator[Requester]:
    """Starts the brokers under `tracer`, and creates the stream `S` on the subjects `s.>` with a replica on each."""
    servers = cluster.servers
    for server in servers:
        server.command = [*tracer, *server.command]
        server.environment = {**server.environment, "TOKIO_WORKER_THREADS": str(WORKERS)}

    def leader_port() -> int:
        config = {"name": "S", "subjects": ["s.>"], "num_replicas": len(servers), **stream}
        info = Client(servers[0].port, FORMING_TIMEOUT_SECONDS).call("$JS.API.STREAM.CREATE.S", config)
        return next(server.port for server in servers if len(servers) == 1 or server.name == info["cluster"]["leader"])

    with cluster:
        cluster.start()
        yield Requester(until("the stream has a leader", leader_port, (OSError, AssertionError, KeyError, StopIteration)))


def configure(program: Path, directory: Path, brokers: int, sync_interval: str) -> Cluster:
    return Cluster(directory, str(program), "counts", [""] * brokers, f"sync_interval: {sync_interval}")
