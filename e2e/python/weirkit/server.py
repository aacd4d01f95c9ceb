"""Weir and nats-server with JetStream, alone or as a cluster."""

import json
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Self

from weirkit.ports import HOST, free_port
from weirkit.process import Process


class Server(Process):
    """Its configuration, log and store are in `directory`. `settings` goes at the top level, and `jetstream` into that block."""

    def __init__(self, directory: Path, program: str, name: str, settings: str = "", jetstream: str = "") -> None:
        self.name, self.port = name, free_port()
        self.url = f"nats://{HOST}:{self.port}"
        self.config = directory / f"{name}.conf"
        self.config.write_text(
            f'server_name: {name}\nlisten: "{HOST}:{self.port}"\njetstream {{ store_dir: "{directory / name}"\n{jetstream} }}\n{settings}\n'
        )
        # The server runs in `directory`, where a relative path would not lead to the program.
        path = Path(shutil.which(program) or program).absolute()
        super().__init__(directory / f"{name}.log", [path, "-c", self.config])

    def start(self, *ports: int) -> None:
        super().start(self.port, *ports)


class Cluster:
    """A server for each entry of `settings`, named NAME0, NAME1 and so on. A single server has no `cluster` block."""

    def __init__(self, directory: Path, program: str, name: str, settings: Sequence[str], jetstream: str = "") -> None:
        if len(settings) > 1:
            routes = [f"{HOST}:{free_port()}" for _ in settings]
            urls = json.dumps([f"nats://{route}" for route in routes])
            blocks = [f'cluster {{ name: {name}, listen: "{route}", routes: {urls} }}' for route in routes]
            settings = [f"{own}\n{block}" for own, block in zip(settings, blocks, strict=True)]
        self.servers = [Server(directory, program, f"{name}{number}", own, jetstream) for number, own in enumerate(settings)]

    def start(self) -> None:
        """Starts the servers that do not run, and waits until all listen. JetStream may have no leader yet."""
        for server in self.servers:
            server.start()

    def kill(self) -> None:
        for server in self.servers:
            server.kill()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
