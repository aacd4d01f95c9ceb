"""switch.py: switches three nats-servers on Kubernetes to Weir and back, as the manual says, beside an application."""

import contextlib
import itertools
import json
import threading
import time
from pathlib import Path

from weirkit import Client, output, until

from workload import Dump, Workload, create_stream, differences, dump, messages, publish, wait_for_copies

ARGUMENTS = ["--config", "/etc/nats-config/nats.conf"]
TIMEOUT = "--timeout=240s"


def connect(timeout: float = 10) -> Client:
    return Client(4222, timeout, host=output("kubectl", "get", "service", "nats", "-o", "jsonpath={.spec.clusterIP}"))


class Application(threading.Thread):
    """Publishes numbers, and repeats each until it is acknowledged."""

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.acknowledged: list[tuple[float, int]] = []

    def run(self) -> None:
        while True:
            with contextlib.suppress(OSError), contextlib.closing((client := connect(1)).socket):
                while "seq" in (ack := publish(client, "app", b"%d" % len(self.acknowledged), ("Nats-Msg-Id", len(self.acknowledged)))):
                    self.acknowledged.append((time.monotonic(), ack["seq"]))
                    time.sleep(0.02)
            time.sleep(0.1)

    def wait_for_progress(self) -> None:
        count = len(self.acknowledged)
        until("the application publishes", lambda: len(self.acknowledged) > count + 10)

    def longest_pause(self, first: int) -> float:
        return max(later[0] - earlier[0] for earlier, later in itertools.pairwise(self.acknowledged[first:]))

    def check(self, count: int) -> None:
        """The stream has the first `count` messages, each under the sequence of its acknowledgement."""
        stored = messages(connect(), "APP")
        assert [stored[seq][3] for _, seq in self.acknowledged[:count]] == [b"%d" % number for number in range(count)]


def stop() -> None:
    output("kubectl", "scale", "statefulset", "nats", "--replicas=0")
    output("kubectl", "wait", "--for=delete", "pod", "--selector=app=nats", TIMEOUT)


def start(image: str, *flags: str) -> None:
    container = {"name": "nats", "image": image, "args": [*ARGUMENTS, *flags]}
    output("kubectl", "patch", "statefulset", "nats", "--patch", json.dumps({"spec": {"replicas": 3, "template": {"spec": {"containers": [container]}}}}))
    output("kubectl", "rollout", "status", "statefulset", "nats", TIMEOUT)


def served() -> Dump:
    return {name: stream for name, stream in dump(until("a server is ready", connect, (OSError,))).items() if name != "APP"}


def main() -> None:
    output("kubectl", "apply", "--filename", Path(__file__).with_name("nats.yaml"))
    output("kubectl", "rollout", "status", "statefulset", "nats", TIMEOUT)
    client, work, application = until("a server is ready", connect, (OSError,)), Workload(1, 3), Application()
    work.create(client)
    work.create_copies(client)
    work.run(client, 1500)
    wait_for_copies(client)
    create_stream(client, {"name": "APP", "subjects": ["app"], "num_replicas": 3, "duplicate_window": 3600 * 10**9})
    application.start()
    application.wait_for_progress()
    before = served()
    client.socket.close()
    print(f"nats-server has {sum(len(stream['messages']) for stream in before.values())} messages in {len(before)} streams", flush=True)

    stop()
    on_nats_server = len(application.acknowledged)
    start("localhost/weir:import", "--import")
    application.wait_for_progress()
    print(f"to Weir: publishes paused for {application.longest_pause(0):.0f} s", flush=True)
    assert "import: done" in output("kubectl", "logs", "nats-0")
    assert not (found := differences(served(), before)), found
    application.check(on_weir := len(application.acknowledged))

    stop()
    start("localhost/nats:import")
    application.wait_for_progress()
    print(f"back to nats-server: publishes paused for {application.longest_pause(on_weir):.0f} s", flush=True)
    assert not (found := differences(served(), before)), found
    application.check(on_nats_server)
    print("every message and consumer position was equal after both steps")


if __name__ == "__main__":
    main()
