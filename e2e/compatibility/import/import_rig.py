"""Servers whose program can be exchanged while their stores stay."""

import hashlib
import json
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Self

from weirkit import HOST, Client, Cluster, Server, until

WEIR, WEIR_SERVER = os.environ["WEIR"], os.environ["WEIR_SERVER"]
ACCOUNTS = """accounts {
  A: { jetstream: enabled, users: [{user: a, password: a}] }
  B: { jetstream: enabled, users: [{user: b, password: b}] }
  SYS: {}
}
system_account: SYS"""
KEY = "correct horse battery staple"
# nats-server writes a consumer's state within 100 ms, and announces that nowhere.
FLUSH_SECONDS = 1.0


class Site:
    """One server or a cluster."""

    def __init__(self, directory: Path, program: str, count: int = 1, cipher: str = "", settings: str = ACCOUNTS) -> None:
        directory.mkdir(exist_ok=True)
        self.directory, self.cipher = directory, cipher
        jetstream = f'key: "{KEY}", cipher: {cipher}' if cipher else ""
        self.cluster = Cluster(directory, program, "n", [settings] * count, jetstream)
        self.servers = self.cluster.servers

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.cluster.kill()

    def configure(self, old: str, new: str, servers: Sequence[Server] = ()) -> None:
        """Replaces the first occurrence of a text in the configuration."""
        for server in servers or self.servers:
            text = server.config.read_text()
            assert old in text, text
            server.config.write_text(text.replace(old, new, 1))

    def launch(self, program: str, *flags: str, servers: Sequence[Server] = ()) -> None:
        """Does not wait for the client port, which an importing server opens last."""
        for server in servers or self.servers:
            server.command = [program, "-c", server.config, *flags]
            super(Server, server).start()

    def start(self, program: str, *flags: str) -> None:
        self.launch(program, *flags)
        self.cluster.start()

    def stop(self, servers: Sequence[Server] = ()) -> None:
        for server in servers or self.servers:
            server.send(signal.SIGTERM)
        for server in servers or self.servers:
            if server.child:
                server.child.wait()

    def kill(self) -> None:
        """All at the same moment."""
        for server in self.servers:
            server.freeze()
        self.cluster.kill()

    def kill_when_flushed(self) -> None:
        time.sleep(FLUSH_SECONDS)
        self.kill()

    def client(self, user: str = "a") -> Client:
        """Returns once JetStream responds."""
        client = Client(self.servers[0].port, 1, user=user, **{"pass": user})
        until("JetStream responds", lambda: client.call("$JS.API.STREAM.NAMES"), (AssertionError, TimeoutError))
        client.timeout = 10
        return client

    def store(self, server: Server) -> Path:
        return self.directory / server.name

    def checksums(self) -> dict[Path, bytes]:
        """Of all files in nats-server's directories."""
        files = [file for server in self.servers for file in (self.store(server) / "jetstream").rglob("*") if file.is_file()]
        return {file: hashlib.sha256(file.read_bytes()).digest() for file in files}

    def forget_import(self) -> None:
        for server in self.servers:
            shutil.rmtree(self.store(server) / "weir")

    def report(self, server: Server) -> Any:
        return json.loads((self.store(server) / "weir/import-report.json").read_text())

    def logs(self) -> str:
        return "".join(server.log.read_text() for server in self.servers)

    def refusal(self, *flags: str) -> str:
        """The output of a standalone Weir that must not start."""
        result = subprocess.run([WEIR_SERVER, "-c", self.servers[0].config, *flags], check=False, capture_output=True, text=True, timeout=60)
        assert result.returncode == 1, result
        return result.stderr

    def import_offline(self, *flags: str | Path, servers: Sequence[Server] = (), status: int = 0) -> str:
        if self.cipher and "--key-file" not in flags:
            (self.directory / "key").write_text(KEY + "\n")
            flags = (*flags, "--key-file", self.directory / "key")
        stores = [self.store(server) for server in servers or self.servers]
        return weir("import", *stores, "--to", self.directory / "backups", *flags, status=status)

    def restore(self, source: Site, account: str) -> None:
        """Restores one account of the other site's backup into A."""
        self.client()
        url = f"nats://a:a@{HOST}:{self.servers[0].port}"
        weir("restore", source.directory / "backups", "--account", account, "--server", url)


def weir(*arguments: str | Path, status: int = 0) -> str:
    result = subprocess.run([WEIR, *arguments], check=False, capture_output=True, text=True)
    assert result.returncode == status, f"weir {arguments} ended with {result.returncode}:\n{result.stdout}{result.stderr}"
    return result.stdout + result.stderr
