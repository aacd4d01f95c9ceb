"""Work that takes memory besides the streams' state, on a broker that a tenant has filled. None may get it killed."""

import itertools
import json
import os
import random
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

from weirkit import HOST, Client, Server, clean_up_on_sigterm, free_port, sample, until
from weirkit.limited import MIB, Broker, prepare_machine, start

SEED = int(os.environ.get("WEIR_SEED") or 1)
SEGMENT_BYTES = 8 * MIB
INSUFFICIENT_MEMORY = 10028
CLOSED_CLIENTS_DEFAULT = 10_000
CONCURRENT_REQUESTS = 12
# Up to four workers, the main thread, the watchdog, three threads of the WAL, and three that wait for the disk.
QUIET_THREADS_MAX = 12
ACCOUNTS = """accounts {
  A { jetstream: enabled, users: [{user: app, password: p}] }
  B { jetstream: enabled, users: [{user: ballast, password: p}] }
}"""


@contextmanager
def running(name: str, limit_mib: int = 256) -> Iterator[Broker]:
    with ExitStack() as stack:
        directory, http_port = Path(stack.enter_context(tempfile.TemporaryDirectory())), free_port()
        (directory / "archive").mkdir()
        jetstream = f'key: "{os.urandom(16).hex()}"\narchive {{ url: "file://{directory}/archive" }}'
        server = Server(directory, os.environ["WEIR_SERVER"], name, f'http: "{HOST}:{http_port}"\n{ACCOUNTS}', jetstream)
        broker = Broker(stack, server, http_port, limit_mib, is_go=False)
        start([broker])
        try:
            yield broker
        finally:
            assert not broker.death(), broker.death()
        print(f"ok: {name}, with at most {server.peak_mib():.0f} of {limit_mib} MiB resident")


def connect(broker: Broker, user: str = "app") -> Client:
    login: dict[str, Any] = {"user": user, "pass": "p"}
    return Client(broker.server.port, **login)


def create(broker: Broker, count: int, **settings: object) -> list[str]:
    names = [f"S{number}" for number in range(count)]
    for name in names:
        connect(broker).call(f"$JS.API.STREAM.CREATE.{name}", {"name": name, "subjects": [f"{name}.*"], **settings})
    return names


def fill(broker: Broker) -> None:
    """Another account stores new subjects until it is refused."""
    client, numbers, batch = connect(broker, "ballast"), itertools.count(), 64
    client.call("$JS.API.STREAM.CREATE.BALLAST", {"name": "BALLAST", "subjects": ["ballast.*"]})
    sid, inbox = client.inbox()
    errors: set[int] = set()
    while not errors:
        for number in itertools.islice(numbers, batch):
            client.publish(f"ballast.{number}".ljust(3000, "x"), reply=inbox)
        answers = [json.loads(client.receive(sid).payload) for _ in range(batch)]
        errors = {it["error"]["err_code"] for it in answers if "error" in it}
    assert errors == {INSUFFICIENT_MEMORY}, errors


def payloads(stream: str, total_bytes: int) -> Iterator[bytes]:
    """Their sizes cover the allocator's size classes."""
    generator = random.Random(f"{SEED} {stream}")
    while total_bytes > 0:
        size = generator.randrange(1, 64 << 10)
        total_bytes -= size
        yield generator.randbytes(size)


def for_each(streams: list[str], work: Callable[[str], None]) -> None:
    with ThreadPoolExecutor(len(streams)) as threads:
        list(threads.map(work, streams))


def archived_reads() -> None:
    def write(stream: str) -> None:
        client = connect(broker)
        for payload in payloads(stream, 3 * SEGMENT_BYTES):
            client.call(f"{stream}.a", payload)

    def read(stream: str) -> None:
        client = connect(broker)
        client.call(f"$JS.API.CONSUMER.CREATE.{stream}.C", {"stream_name": stream, "config": {"durable_name": "C", "ack_policy": "none"}})
        for payload in payloads(stream, 3 * SEGMENT_BYTES):
            assert client.request(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.C").payload == payload
            client.call(f"{stream}.a", payload)

    with running("archived-reads") as broker:
        streams = create(broker, 8, metadata={"weir.archive.after": "1s"})
        fill(broker)
        for_each(streams, write)
        archive = broker.server.config.with_name("archive")
        archived_bytes = 2 * SEGMENT_BYTES * len(streams)
        until("the streams are archived", lambda: sum(it.stat().st_size for it in archive.rglob("*")) >= archived_bytes, (OSError,))
        for_each(streams, read)


def compaction() -> None:
    def write(stream: str) -> None:
        client = connect(broker)
        for payload, subject in zip(payloads(stream, 2 * SEGMENT_BYTES), itertools.cycle("abb")):
            client.call(f"{stream}.{subject}", payload)

    def read(stream: str) -> None:
        client = connect(broker)
        for seq, payload in itertools.islice(enumerate(payloads(stream, 2 * SEGMENT_BYTES), 1), 0, None, 3):
            assert client.request(f"$JS.API.DIRECT.GET.{stream}", json.dumps({"seq": seq}).encode()).payload == payload

    def stored_bytes() -> int:
        broker.server.check()
        return sum(it.stat().st_size for it in broker.server.config.with_name(broker.server.name).rglob("*.seg"))

    def has_few_threads() -> bool:
        client.call(f"{streams[0]}.a", bytes(256 << 10))
        assert broker.server.child
        return len(os.listdir(f"/proc/{broker.server.child.pid}/task")) <= QUIET_THREADS_MAX

    with running("compaction") as broker:
        streams, client = create(broker, 32, allow_direct=True), connect(broker)
        fill(broker)
        for_each(streams, write)
        compacted_bytes = stored_bytes() - len(streams) * SEGMENT_BYTES // 2
        for_each(streams, lambda stream: connect(broker).call(f"$JS.API.STREAM.PURGE.{stream}", {"filter": f"{stream}.b"}))
        until("the streams are compacted", lambda: stored_bytes() < compacted_bytes, (OSError,))
        for_each(streams, read)
        until("the threads of the burst end, although one stream stays busy", has_few_threads)


def visit(broker: Broker, subscriptions: int) -> None:
    for _ in range(CLOSED_CLIENTS_DEFAULT):
        client = connect(broker)
        client.send("".join(f"SUB {sid:x>200} {sid}\r\n" for sid in range(subscriptions)).encode())
        client.flush()
        client.socket.close()


def short_connections() -> None:
    def listed() -> int:
        with urllib.request.urlopen(f"http://{HOST}:{broker.http_port}/connz?state=closed&limit=1") as page:
            return int(json.load(page)["total"])

    with running("short-connections") as broker:
        fill(broker)
        visit(broker, 32)
    with running("closed-connections", 1024) as broker:
        visit(broker, 1)
        until("all are listed", lambda: listed() == CLOSED_CLIENTS_DEFAULT)


def get(broker: Broker, path: str) -> bytes:
    try:
        with urllib.request.urlopen(f"http://{HOST}:{broker.http_port}/{path}") as page:
            return bytes(page.read())
    except urllib.error.HTTPError as error:
        return error.read()


def listings() -> None:
    def request(limit: int) -> bytes:
        options = json.dumps({"subscriptions_detail": True, "limit": limit}).encode()
        return connect(broker).request("$SYS.REQ.ACCOUNT.PING.CONNZ", options).payload

    with running("listings") as broker:
        clients = []
        for number in range(300):
            clients.append(client := connect(broker))
            client.send("".join(f"SUB orders.region.{number}.customer.{sid} {sid}\r\n" for sid in range(1000)).encode())
            client.flush()
        fill(broker)
        for refused in get(broker, "connz?subs=detail"), get(broker, "subsz?subs=1&limit=300000"), request(300):
            assert b"does not fit" in refused, refused[:200]
        for served in get(broker, "connz?subs=detail&limit=50"), request(50):
            assert served.count(b"orders.region") == 50_000, served[:200]


def is_created(client: Client, subject: str, body: object) -> bool:
    error = json.loads(client.request(subject, json.dumps(body).encode()).payload).get("error")
    assert not error or error["err_code"] == INSUFFICIENT_MEMORY, error
    return not error


def check_pages(broker: Broker, streams: int) -> None:
    """The pages for a rebalance, `weir doctor` and Prometheus are served. One with all consumers may be refused."""
    page = json.loads(get(broker, "jsz?streams=true&config=true&limit=65536"))
    assert sum(len(it["stream_detail"]) for it in page["account_details"] if it["name"] == "A") == streams
    for path in "diagz?metrics=true", "metrics":
        assert b"weir_stream_consumers" in get(broker, path), path
    listing = get(broker, "jsz?consumers=true&config=true")
    assert b"does not fit" in listing or listing.count(b'"durable_name"') == page["consumers"], listing[:200]
    print(f"{page['streams']} streams, {page['consumers']} consumers")


def most_streams() -> None:
    with running("most-streams") as broker:
        client, count = connect(broker), 0
        while is_created(client, f"$JS.API.STREAM.CREATE.S{count}", {"name": f"S{count}", "subjects": [f"orders.customer.{count}.>"]}):
            count += 1
        fill(broker)
        check_pages(broker, count)


def most_consumers() -> None:
    def put(client: Client, stream: str, number: int, settings: dict[str, object]) -> bool:
        name = f"shipping-of-customer-{number}"
        config = {"durable_name": name, "filter_subject": f"{stream}.a", "ack_policy": "explicit", **settings}
        return is_created(client, f"$JS.API.CONSUMER.CREATE.{stream}.{name}", {"stream_name": stream, "config": config})

    def add_until_refused(settings: dict[str, object], stream: str) -> None:
        client, number = connect(broker), 0
        while put(client, stream, number, settings):
            number += 1

    def consume(stream: str) -> None:
        """A consumer grows with its first delivery, when it can no longer be refused."""
        client = connect(broker)
        for name in client.call(f"$JS.API.CONSUMER.NAMES.{stream}")["consumers"]:
            client.publish(client.request(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{name}").reply, b"+ACK")

    variants: list[tuple[dict[str, object], int]] = [({}, 20_000), ({"description": "x" * 1200}, 8000)]
    for settings, admitted_min in variants:
        with running("most-consumers") as broker:
            streams = create(broker, 64)
            for_each(streams, lambda stream: connect(broker).call(f"{stream}.a", b"order"))
            for_each(streams, partial(add_until_refused, settings))
            assert json.loads(get(broker, "jsz"))["consumers"] >= admitted_min
            fill(broker)
            for_each(streams, consume)
            check_pages(broker, len(streams))
            # This enlarges the existing consumers. An update that does not is still admitted.
            for_each(streams, partial(add_until_refused, {"description": "x" * 1300}))
            assert put(connect(broker), streams[0], 0, {"max_deliver": 5})


def back_up(broker: Broker, stream: str) -> tuple[dict[str, Any], list[bytes]]:
    """One backup completes, although a client requests more while it waits."""

    def begin(client: Client) -> tuple[int, dict[str, Any]]:
        sid, inbox = client.inbox()
        body = json.dumps({"deliver_subject": inbox, "window_size": 1}).encode()
        return sid, json.loads(connect(broker).request(f"$JS.API.STREAM.SNAPSHOT.{stream}", body).payload)

    client, idle, chunks = connect(broker), connect(broker), []
    sid, response = begin(client)
    assert "error" not in response, response
    with ThreadPoolExecutor(CONCURRENT_REQUESTS) as threads:
        others = threads.map(begin, [idle] * CONCURRENT_REQUESTS)
        while (chunk := client.receive(sid)).payload:
            chunks.append(chunk.payload)
            if chunk.reply:
                client.publish(chunk.reply)
        assert chunk.headers.startswith(b"NATS/1.0 204"), chunk
        for _, other in others:
            assert "error" not in other or "too many concurrent backups" in other["error"]["description"], other
    return response, chunks


def restore(broker: Broker, stream: str, description: dict[str, Any], chunks: list[bytes]) -> bytes:
    """Returns the last response."""
    client = connect(broker)
    subject = client.call(f"$JS.API.STREAM.RESTORE.{stream}", {key: description[key] for key in ("config", "state")})["deliver_subject"]
    return next(filter(None, (client.request(subject, chunk).payload for chunk in [*chunks, b""])))


def leave_unacknowledged(broker: Broker, consumers: int, pending: int) -> tuple[str, str]:
    """Returns the names of the stream and of its last consumer."""
    batch = 1000
    (stream,), client = create(broker, 1), connect(broker)
    for _ in range(pending // batch):
        client.send(f"PUB {stream}.a 5\r\norder\r\n".encode() * (batch - 1))
        client.call(f"{stream}.a", b"order")
    sid, inbox = client.inbox()
    for name in map("C{}".format, range(consumers)):
        config = {"durable_name": name, "ack_policy": "explicit", "max_ack_pending": pending, "ack_wait": 3600 * 10**9}
        client.call(f"$JS.API.CONSUMER.CREATE.{stream}.{name}", {"stream_name": stream, "config": config})
        for _ in range(pending // batch):
            client.publish(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{name}", b"%d" % batch, reply=inbox)
            assert all(client.receive(sid).payload == b"order" for _ in range(batch))
    return stream, name


def delete_only_stream(broker: Broker, stream: str) -> None:
    """Also waits for the release of its memory, which follows the response."""

    def state_bytes() -> int:
        series = b'weir_account_memory_bytes{account="A",purpose="state"} '
        return sum(int(line.removeprefix(series)) for line in get(broker, "metrics").splitlines() if line.startswith(series))

    assert state_bytes() > MIB
    connect(broker).call(f"$JS.API.STREAM.DELETE.{stream}")
    until("the stream's memory is released", lambda: state_bytes() < MIB)


def unacknowledged() -> None:
    """The most that a stream's default limits admit, and one consumer without a limit."""
    for consumers, pending in (1000, 1000), (1, 700_000):
        with running("unacknowledged") as broker:
            stream, name = leave_unacknowledged(broker, consumers, pending)
            fill(broker)
            backup = back_up(broker, stream)
            delete_only_stream(broker, stream)
            print("restore beside a full account:", json.loads(restore(broker, stream, *backup)).get("error", "admitted"))
        with running("unacknowledged-restored") as broker:
            response = restore(broker, stream, *backup)
            assert b'"error"' not in response, response
            assert connect(broker).call(f"$JS.API.CONSUMER.INFO.{stream}.{name}")["num_ack_pending"] == pending


def most_unacknowledged() -> None:
    """A consumer's file of 85 MB is refused by a broker that is too small for it, and restored by one that is not."""

    def weir(*arguments: str, broker: Broker | None = None) -> None:
        login = ["-s", f"nats://app:p@{HOST}:{broker.server.port}"] if broker else []
        subprocess.run([os.environ["WEIR"], *arguments, *login], cwd=directory, check=True)

    pending = 1_500_000
    with tempfile.TemporaryDirectory() as directory:
        with running("most-unacknowledged", 512) as broker:
            stream, name = leave_unacknowledged(broker, 1, pending)
            backup = back_up(broker, stream)
            weir("backup", "create", "repository", broker=broker)
        weir("backup", "verify", "repository", "--restore", "--scratch-dir", ".")
        with running("most-unacknowledged-refused", 128) as broker:
            response = restore(broker, stream, *backup)
            assert b"raise the broker's memory limit" in response, response
        with running("most-unacknowledged-restored", 384) as broker:
            weir("restore", "repository", broker=broker)
            assert connect(broker).call(f"$JS.API.CONSUMER.INFO.{stream}.{name}")["num_ack_pending"] == pending


def request_lists(broker: Broker, subject: str) -> None:
    """The broker closes a connection whose response does not fit, and serves the next one."""

    def request(subject: str) -> None:
        with suppress(ConnectionError):
            connect(broker).call(subject)

    for_each([subject] * CONCURRENT_REQUESTS, request)
    assert connect(broker).call(subject.replace("LIST", "NAMES"))["total"] > 0


def large_configurations() -> None:
    def config(name: str) -> dict[str, object]:
        return {"name": name, "metadata": {"schema": generator.randbytes(generator.randrange(60_000)).hex()}}

    generator = random.Random(SEED)
    with running("large-streams") as broker:
        client, count = connect(broker), 0
        while is_created(client, f"$JS.API.STREAM.CREATE.S{count}", config(f"S{count}")):
            count += 1
        fill(broker)
        request_lists(broker, "$JS.API.STREAM.LIST")
    with running("large-consumers") as broker:
        (stream,), client = create(broker, 1), connect(broker)
        for count in itertools.count():
            body = {"stream_name": stream, "config": config(f"C{count}") | {"durable_name": f"C{count}"}}
            if not is_created(client, f"$JS.API.CONSUMER.CREATE.{stream}.C{count}", body):
                break
        fill(broker)
        back_up(broker, stream)
        request_lists(broker, f"$JS.API.CONSUMER.LIST.{stream}")


if __name__ == "__main__":
    clean_up_on_sigterm()
    prepare_machine()
    functions = archived_reads, compaction, short_connections, listings, most_streams, most_consumers, unacknowledged, large_configurations
    cases = {case.__name__: case for case in (*functions, most_unacknowledged)}
    for name in sys.argv[1:] or sample(cases, 3):
        cases[name]()
