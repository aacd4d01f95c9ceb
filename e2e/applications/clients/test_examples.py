"""The programs of examples/clients do what docs/develop/applications.md says."""

import asyncio
import json
import os
import random
import re
import signal
import ssl
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import nats
import pytest
from nats.aio.msg import Msg

from clients_rig import BUILD, DEADLINE_S, EXAMPLES, PORT, PROGRAMS, Cluster, Process, Processes, Shop, processes_in, request, until

STANDALONE_PORT = PORT + 10
WEBSOCKET_PORT = PORT + 11


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with processes_in(tmp_path_factory.mktemp("cluster")) as processes:
        yield Cluster(processes)


@pytest.fixture
def processes(tmp_path: Path) -> Iterator[Processes]:
    with processes_in(tmp_path) as processes:
        yield processes


@pytest.fixture
def shops(cluster: Cluster, processes: Processes) -> list[Shop]:
    return [Shop(language, cluster, processes) for language in PROGRAMS]


@pytest.fixture(params=PROGRAMS)
def shop(request: pytest.FixtureRequest, cluster: Cluster, processes: Processes) -> Shop:
    return Shop(request.param, cluster, processes)


def order(shop: Shop, number: int) -> Process:
    return shop.start("publish", f"order-{number}", json.dumps({"id": number}))


def is_settled(shop: Shop) -> bool:
    info = shop.api("CONSUMER.INFO.ORDERS.packing")
    return bool(info["num_pending"] == info["num_ack_pending"] == 0)


def test_an_order_is_stored_once_and_a_refusal_is_final(shop: Shop) -> None:
    before = shop.messages("ORDERS")
    assert order(shop, 1).succeeds() == order(shop, 1).succeeds() == f"stored as {before + 1}\n"
    refusal = shop.start("publish", "large", "x" * 20_000).fails()
    assert "message size exceeds maximum" in refusal and "retrying" not in refusal
    assert shop.messages("ORDERS") == before + 1


def test_a_worker_postpones_failures_and_terminates_garbage(shop: Shop, tmp_path: Path) -> None:
    labels = tmp_path / "labels"
    worker = shop.start("work", labels)
    for garbage in [b"not JSON", b"{}"]:
        assert shop.request("orders.placed", garbage)
    order(shop, 2).succeeds()
    worker.prints("postponing 2")
    labels.mkdir()
    until("every order is acknowledged", partial(is_settled, shop))
    assert (labels / "2").exists()
    assert shop.messages("FAILED") == 2
    worker.stops_cleanly()


def test_concurrent_updates_of_a_key_add_up(shop: Shop) -> None:
    shop.run("restock", "dune", "1", "2", "4", "8")
    watcher = shop.start("watch")
    watcher.prints("dune 15\n")
    shop.run("restock", "dune", "16", "32")
    watcher.prints("dune 63\n")
    watcher.stops_cleanly()


def test_an_object_of_several_chunks_comes_back(shop: Shop, tmp_path: Path) -> None:
    original, copy = tmp_path / "original", tmp_path / "copy"
    original.write_bytes(random.Random(1).randbytes(1_200_000))
    shop.run("upload", "dune.jpg", original)
    shop.run("download", "dune.jpg", copy)
    assert copy.read_bytes() == original.read_bytes()
    assert re.search("object ?not ?found", shop.start("download", "missing.jpg", copy).fails(), re.IGNORECASE)


def test_a_service_answers_and_can_be_discovered(shop: Shop) -> None:
    service = shop.start("serve")
    until("the service listens", lambda: shop.request("prices.quote"))
    price, unknown = shop.request("prices.quote", b"dune"), shop.request("prices.quote", b"emma")
    assert price and price.data == b"9.90"
    assert unknown and unknown.headers == {"Nats-Service-Error-Code": "404", "Nats-Service-Error": "no such book"}
    info = shop.request("$SRV.INFO.prices")
    assert info and [(each["subject"], each["queue_group"]) for each in json.loads(info.data)["endpoints"]] == [("prices.quote", "q")]
    service.stops_cleanly()


def test_publishers_and_workers_outlast_a_lost_quorum(cluster: Cluster, shops: list[Shop], tmp_path: Path) -> None:
    before = [shop.messages("ORDERS") for shop in shops]
    workers = []
    for shop in shops:
        (tmp_path / shop.language).mkdir()
        workers.append(shop.start("work", tmp_path / shop.language))
    for shop in shops:
        order(shop, 3).succeeds()
        until("the worker runs", (tmp_path / shop.language / "3").exists)

    others = [cluster.broker_pid(index) for index in (1, 2)]
    try:
        for pid in others:
            os.kill(pid, signal.SIGSTOP)
        publishers = [order(shop, 4) for shop in shops]
        for publisher in publishers:
            publisher.prints("retrying order-4")
        # They are connected to this one, which `weir up` then starts again.
        os.kill(cluster.broker_pid(0), signal.SIGKILL)
    finally:
        for pid in others:
            os.kill(pid, signal.SIGCONT)

    for shop, count, publisher, worker in zip(shops, before, publishers, workers, strict=True):
        assert publisher.succeeds().endswith(f"stored as {count + 2}\n")
        until(f"the {shop.language} worker goes on", (tmp_path / shop.language / "4").exists)
        worker.stops_cleanly()
    until("the broker is back", cluster.is_healthy)
    assert [shop.messages("ORDERS") for shop in shops] == [count + 2 for count in before]


def test_a_service_leaves_a_broker_that_falls_silent(cluster: Cluster, shops: list[Shop]) -> None:
    services = [shop.start("serve") for shop in shops]
    for shop in shops:
        until("the service listens", partial(shop.request, "prices.quote"))

    # Like a failed node, it closes no connection.
    pid = cluster.broker_pid(0)
    os.kill(pid, signal.SIGSTOP)
    try:
        for shop, service in zip(shops, services, strict=True):
            until(f"the {shop.language} service has moved", partial(cluster.has_client, shop.creds, brokers=(1, 2)))
            shop.url = f"nats://127.0.0.1:{PORT + 1}"
            until("the service listens", partial(shop.request, "prices.quote"))
            service.stops_cleanly()
    finally:
        os.kill(pid, signal.SIGKILL)
        until("the broker is back", cluster.is_healthy)


def test_a_service_follows_new_credentials_or_exits(cluster: Cluster, shops: list[Shop]) -> None:
    services = [shop.start("serve") for shop in shops]
    for shop in shops:
        until("the service listens", partial(shop.request, "prices.quote"))
    old = [shop.creds.read_text() for shop in shops]

    # Narrowing a User revokes its credentials.
    user = "name: backend}\nspec:\n"
    cluster.manifest.write_text(cluster.manifest.read_text().replace(user, user + "  permissions: {publish: {deny: [payroll]}}\n"))

    for shop, service, creds in zip(shops, services, old, strict=True):
        until("there are new credentials", partial(shop.has_other_creds, creds))
        if shop.language == "python":
            assert "revoked" in service.fails().lower()
        else:
            until(f"the {shop.language} service has logged in again", partial(cluster.has_client, shop.creds))
            until("the service listens", partial(shop.request, "prices.quote"))
            service.stops_cleanly()


def test_the_brokers_certificate_is_checked_against_nats_ca(shop: Shop, processes: Processes, tmp_path: Path) -> None:
    certificate, key = str(tmp_path / "ca.crt"), str(tmp_path / "tls.key")
    options = "-x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost"
    subprocess.run(["openssl", "req", *options.split(), "-out", certificate, "-keyout", key], check=True, capture_output=True)
    flags = ["-a", "127.0.0.1", "-p", str(STANDALONE_PORT), "--tls", "--tlscert", certificate, "--tlskey", key]
    processes.start([os.environ["WEIR_SERVER"], *flags]).prints("Server is ready")
    url = f"tls://localhost:{STANDALONE_PORT}"

    shop.start("serve", NATS_URL=url).prints("certificate")
    service = shop.start("serve", NATS_URL=url, NATS_CA=certificate)
    trust = ssl.create_default_context(cafile=certificate)
    until("the service listens", lambda: request("prices.quote", b"dune", servers=url, tls=trust))
    service.stops_cleanly()


def test_a_request_over_websocket(processes: Processes, tmp_path: Path) -> None:
    config = tmp_path / "websocket.conf"
    config.write_text((EXAMPLES / "websocket.conf").read_text().replace(":8080", f":{WEBSOCKET_PORT}"))
    processes.start([os.environ["WEIR_SERVER"], "-c", str(config), "-p", str(STANDALONE_PORT)], WEB_PASSWORD="secret").prints(
        "Server is ready"
    )
    script = f"""
        import {{ quote }} from {json.dumps((BUILD / "javascript/browser.js").as_uri())};
        console.log(await quote("ws://127.0.0.1:{WEBSOCKET_PORT}", "web", "secret", "dune"));"""

    async def answer(message: Msg) -> None:
        await message.respond(b"price of " + message.data)

    async def serve_page() -> str:
        async with await nats.connect(f"nats://web:secret@127.0.0.1:{STANDALONE_PORT}") as nc:
            await nc.subscribe("prices.quote", cb=answer)
            await nc.flush(DEADLINE_S)
            page = processes.start(["node", "--experimental-websocket", "--input-type=module", "--eval", script])
            return await asyncio.to_thread(page.succeeds)

    assert "price of dune\n" in asyncio.run(serve_page())
