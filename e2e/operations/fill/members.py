"""Three brokers with default settings, each in a memory cgroup of its own."""

import contextlib
import http.client
import itertools
import json
import os
import re
import shutil
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from weirkit import DEADLINE, HOST, Cluster, free_port, until
from weirkit.limited import Broker

from session import PASSWORD, Session, api, require

BROKERS = 3
TENANTS, BYSTANDER, SYSTEM = ("A", "B", "C"), "BYSTANDER", "SYS"
# For a broker to replay its log or copy all streams, and for a backup or a restore.
RECOVERY_SECONDS = 5 * DEADLINE
POLL_SECONDS = 0.25
REQUESTS_MAX = 100
# A refusal before the fullest broker has used this part of its pool would leave the steps nothing to test.
FULL_SHARE = 0.4
# A log that has been emptied has no more segments than this.
EMPTY_LOG_SEGMENTS = 3


class Died(Exception):
    """A broker has ended without being told to."""


def broker_name(number: int) -> str:
    """It is also the broker's tag."""
    return f"broker{number}"


def account_settings() -> str:
    accounts = dict.fromkeys((*TENANTS, BYSTANDER), "jetstream: enabled, ") | {SYSTEM: ""}
    blocks = "".join(f"{name} {{ {own}users: [{{user: {name}, password: {PASSWORD}}}] }}\n" for name, own in accounts.items())
    return f"accounts {{\n{blocks}}}\nsystem_account: {SYSTEM}"


def is_current(broker: Broker) -> bool:
    return broker.is_healthy() and json.loads(broker.page("safez"))["current"]


class Members:
    """`cleanup` kills the brokers and removes their cgroups. They are not started yet."""

    def __init__(self, cleanup: contextlib.ExitStack, directory: Path, memory_mib: int, cgroup_mib: int) -> None:
        ports = [free_port() for _ in range(BROKERS)]
        settings = [f'http: "{HOST}:{port}"\nserver_tags: [{broker_name(n)}]\n{account_settings()}' for n, port in enumerate(ports)]
        directory.mkdir()
        servers = Cluster(directory, os.environ["WEIR_SERVER"], "broker", settings).servers
        self.directory = directory
        self.brokers = [Broker(cleanup, server, port, cgroup_mib, is_go=False) for server, port in zip(servers, ports, strict=True)]
        if cgroup_mib != memory_mib:
            for server in servers:
                server.environment = {"GOMEMLIMIT": f"{memory_mib}MiB"}
        self._sessions: dict[tuple[int, str], Session] = {}
        cleanup.callback(self.kill, *range(BROKERS))

    def check(self) -> None:
        if deaths := [death for broker in self.brokers if (death := broker.death())]:
            raise Died("; ".join(deaths))

    def wait(self, what: str, probe: Callable[[], object]) -> None:
        def is_done() -> object:
            self.check()
            return probe()

        until(what, is_done, (OSError, http.client.HTTPException), POLL_SECONDS, RECOVERY_SECONDS)

    def running(self) -> list[int]:
        return [number for number, broker in enumerate(self.brokers) if broker.is_up]

    def session(self, account: str, number: int | None = None) -> Session:
        """The account's connection to that broker, or to the first that runs. It is opened when it is first needed."""
        number = self.running()[0] if number is None else number
        if (number, account) not in self._sessions:
            self._sessions[number, account] = Session(self.brokers[number].server.port, account, self.check)
        return self._sessions[number, account]

    def kill(self, *numbers: int) -> None:
        for number in numbers:
            broker = self.brokers[number]
            broker.sample_memory()
            broker.is_up = False
            broker.server.kill()
        for key in [key for key in self._sessions if key[0] in numbers]:
            self._sessions.pop(key).socket.close()

    def wipe(self, number: int) -> None:
        shutil.rmtree(self.directory / broker_name(number))

    def start(self) -> None:
        """Starts those that do not run, and waits until all have caught up."""
        for broker in self.brokers:
            broker.server.start()
        for broker in self.brokers:
            self.wait(f"{broker.server.name} has caught up", partial(is_current, broker))
            broker.is_up = True

    def metric(self, number: int, name: str) -> float:
        found = re.search(rf"^{name} (\S+)$", self.brokers[number].page("metrics"), re.MULTILINE)
        assert found, f"{broker_name(number)} has no metric {name}"
        return float(found[1])

    def save_metrics(self) -> None:
        """Beside the logs, for the brokers that still answer."""
        for broker in self.brokers:
            with contextlib.suppress(OSError, http.client.HTTPException):
                broker.server.log.with_suffix(".metrics").write_text(broker.page("metrics"))

    def pool_share(self) -> float:
        """The part of its pool that the fullest broker uses."""
        return max(self.metric(it, "weir_memory_used_bytes") / self.metric(it, "weir_memory_limit_bytes") for it in range(BROKERS))

    def has_empty_log(self, number: int) -> bool:
        return self.metric(number, "weir_wal_segments") <= EMPTY_LOG_SEGMENTS

    def snapshots_installed(self, number: int) -> int:
        return self.brokers[number].server.log.read_text(errors="replace").count("snapshot installed")

    def led_elsewhere(self, number: int, account: str, streams: Sequence[str]) -> list[str]:
        """Those of the streams that are replicated, and that this broker does not lead."""
        session, others = self.session(account, number), []
        for window in itertools.batched(streams, REQUESTS_MAX, strict=False):
            requests = [api(f"STREAM.INFO.{stream}") for stream in window]
            for stream, request, info in zip(window, requests, session.exchange(requests), strict=True):
                require(request, info)
                if info["config"]["num_replicas"] > 1 and info["cluster"].get("leader") != broker_name(number):
                    others.append(stream)
        return others

    def give_streams(self, number: int, account: str, streams: Sequence[str]) -> None:
        def leads_all() -> bool:
            others = self.led_elsewhere(number, account, streams)
            if others:
                placement = {"preferred": broker_name(number)}
                self.session(account, number).exchange([api(f"STREAM.LEADER.STEPDOWN.{it}", placement=placement) for it in others])
            return not others

        self.wait(f"{broker_name(number)} leads {len(streams)} streams of {account}", leads_all)

    def give_leaderships(self, number: int, accounts: Sequence[str]) -> None:
        """Of the meta group, and of each replicated stream in these accounts."""

        def leads_meta() -> bool:
            if json.loads(self.brokers[number].page("quorumz"))["leads"]:
                return True
            self.session(SYSTEM).exchange([api("META.LEADER.STEPDOWN", placement={"preferred": broker_name(number)})])
            return False

        self.wait(f"{broker_name(number)} leads the meta group", leads_meta)
        for account in accounts:
            self.give_streams(number, account, self.session(account, number).pages("STREAM.NAMES", "streams"))
