"""One workload on new brokers of one kind."""

import contextlib
import os
import select
import shutil
import socket
import subprocess
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

from weirkit import Process, limited
from weirkit.limited import Broker

import brokers
import heap
from brokers import Cell

WEIR, COUNTED, REFERENCE = "weir", "weir-counted", "nats-server"
PROGRAM_VARIABLES = {WEIR: "WEIR_SERVER", COUNTED: "WEIR_COUNTED", REFERENCE: "NATS_SERVER"}
WORKLOAD_SECONDS = 300
SAMPLE_SECONDS = 0.1
# Clients notice a killed broker before the kernel has finished with it.
EXIT_SECONDS = 0.5
MAX_COMMAND_BYTES = 64


class Workload(NamedTuple):
    name: str
    group: str
    summary: str
    needs_cluster: bool
    needs_tls: bool


class Result(NamedTuple):
    completed: bool
    broker_died: bool
    seconds: float
    peak_mib: float
    detail: str


def serve(client: subprocess.Popen[bytes], control: socket.socket, cluster: list[Broker], timeout: float) -> None:
    """Samples memory and executes the workload's commands, `stop NUMBER` and `start`, until it ends or a broker dies."""
    deadline = time.monotonic() + timeout
    while not any(broker.death() for broker in cluster):
        if time.monotonic() > deadline:
            raise TimeoutError(f"not finished after {timeout:.0f} s")
        has_input = select.select([control], [], [], SAMPLE_SECONDS)[0]
        for broker in cluster:
            broker.sample_memory()
        if not has_input:
            continue
        match control.recv(MAX_COMMAND_BYTES).split():
            case []:
                client.wait()
                return
            case [b"stop", number]:
                cluster[int(number)].stop()
            case [b"start"]:
                limited.start(cluster)
            case command:
                raise ValueError(f"unknown command {command}")
        control.send(b"\n")


def run_client(arguments: list[str], log: Path, cluster: list[Broker], timeout: float) -> bool:
    """Whether the workload completed. Its standard input is the socket on which it sends commands."""
    control, remote = socket.socketpair(type=socket.SOCK_SEQPACKET)
    command = [os.environ["WORKLOADS"], *arguments]
    with control, Process(log, command) as process:
        with remote, log.open("w") as file:
            process.child = subprocess.Popen(command, stdin=remote.fileno(), stdout=file, stderr=file, start_new_session=True)
        serve(process.child, control, cluster, timeout)
        return process.child.poll() == 0


def run(workload: Workload, server: str, cell: Cell, timeout_factor: int) -> Result:
    """A failure keeps the configurations and logs, and names their directory."""
    directory = Path(tempfile.mkdtemp(prefix="weir-ordinary-"))
    data, log, certificate = directory / "client", directory / "client.log", directory / "broker.pem"
    data.mkdir()
    log.touch()
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(limited.remove_subdirectories, directory)
        settings = brokers.tls_settings(certificate) if workload.needs_tls else ""
        cluster = brokers.create(cleanup, directory, os.environ[PROGRAM_VARIABLES[server]], server == REFERENCE, cell, settings)
        watches = [cleanup.enter_context(heap.HeapWatch(broker.http_port, broker.is_starting)) for broker in cluster if server == COUNTED]
        for broker, watch in zip(cluster, watches, strict=False):
            broker.server.environment = watch.environment
        arguments = [
            f"-urls={','.join(broker.server.url for broker in cluster)}",
            f"-memory-mib={cell.memory_mib}",
            f"-timeout-factor={timeout_factor}",
            f"-directory={data}",
            f"-cli={os.environ['NATS']}",
            f"-ca={certificate if workload.needs_tls else ''}",
            workload.name,
        ]
        started, completed, problem = time.monotonic(), False, ""
        try:
            limited.start(cluster)
            started = time.monotonic()
            completed = run_client(arguments, log, cluster, WORKLOAD_SECONDS * timeout_factor)
        except (AssertionError, TimeoutError) as error:
            problem = str(error).splitlines()[0]
        seconds = time.monotonic() - started
        if not completed:
            time.sleep(EXIT_SECONDS)
        elif watches:
            watches[0].wait_for_samples()
            completed, problem = heap.verdict(watches)
        deaths = "; ".join(death for broker in cluster if (death := broker.death()))
    completed = completed and not deaths
    detail = deaths or problem or "".join(log.read_text(errors="replace").splitlines()[-1:])
    if completed:
        shutil.rmtree(directory)
    else:
        detail += f" (logs: {directory})"
    return Result(completed, bool(deaths), seconds, max(broker.peak_mib for broker in cluster), detail)
