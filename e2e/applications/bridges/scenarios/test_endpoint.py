"""The HTTP source."""

import contextlib
import json
import ssl
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPMessage, HTTPSConnection

from nats.aio.msg import Msg
from weirkit import DEADLINE, HOST, free_port, until

from rig.flow import collect
from rig.pki import TOKEN
from rig.place import Spec
from rig.setup import Rig


@dataclass
class Response:
    status: int
    headers: HTTPMessage
    body: bytes


class Endpoint:
    def __init__(self, rig: Rig, sink: Spec, **fields: object) -> None:
        self.port = free_port()
        self.tls = ssl.create_default_context(cafile=rig.far.pki.ca) if "tlsSecretName" in fields else None
        self.bridge = rig.bridge({"http": {"port": self.port, "tokenSecretRef": {"name": "http", "key": "tokens"}, **fields}}, sink)
        self.bridge.reaches("Running")

    def post(self, path: str, body: bytes = b"x", headers: dict[str, str] | None = None, token: str | None = TOKEN) -> Response:
        connection = (
            HTTPSConnection(HOST, self.port, timeout=DEADLINE, context=self.tls) if self.tls else HTTPConnection(HOST, self.port, DEADLINE)
        )
        with contextlib.closing(connection):
            # The server may answer and close before it has read a body that it refuses.
            with contextlib.suppress(BrokenPipeError, ConnectionResetError):
                connection.request("POST", path, body, (headers or {}) | ({} if token is None else {"Authorization": f"Bearer {token}"}))
            response = connection.getresponse()
            return Response(response.status, response.headers, response.read())


def test_endpoint_tokens(rig: Rig) -> None:
    stream = rig.stream()
    rig.secret("http", {"tokens": f"{TOKEN}\n\nsecond\n"})
    endpoint = Endpoint(rig, stream.sink(), tlsSecretName="tls")
    assert [endpoint.post("/publish/a", token=token).status for token in [None, "", "wrong", TOKEN[:-1], TOKEN + "x"]] == [401] * 5
    assert not stream.read()
    assert [endpoint.post("/publish/a", token=token).status for token in [TOKEN, "second"]] == [200, 200]
    assert [record.header("Authorization") for record in collect(stream, 2)] == [None, None]
    rig.secret("http", {"tokens": "third\n"})
    until("the rotated token is accepted", lambda: endpoint.post("/publish/a", token="third").status == 200)
    assert endpoint.post("/publish/a").status == 401


def test_endpoint_tokens_rotate_without_a_sink(rig: Rig) -> None:
    endpoint = Endpoint(rig, rig.stream().sink())
    endpoint.bridge.stop()
    rig.broker.kill()
    endpoint.bridge.start(endpoint.port)
    endpoint.bridge.reaches("Retrying")
    assert endpoint.post("/request/a").status == 404
    rig.secret("http", {"tokens": "second\n"})
    until("the removed token is refused", lambda: endpoint.post("/request/a").status == 401)
    assert endpoint.post("/request/a", token="second").status == 404


def test_endpoint_idempotency_key(rig: Rig) -> None:
    stream = rig.stream()
    endpoint = Endpoint(rig, stream.sink())

    def publish(key: str | None) -> tuple[int, bool]:
        answer = json.loads(endpoint.post("/publish/a", headers={"Idempotency-Key": key} if key else None).body)
        assert answer["stream"] == stream.name
        return answer["sequence"], answer["duplicate"]

    assert list(map(publish, ["one", "one", "two", None, None])) == [(1, False), (1, True), (2, False), (3, False), (4, False)]
    endpoint.bridge.kill()
    endpoint.bridge.start()
    endpoint.bridge.reaches("Running")
    assert publish("one") == (1, True)
    assert stream.progress() == 4


def test_endpoint_paths_and_refusals(rig: Rig) -> None:
    stream = rig.stream(max_msg_size=4096)
    endpoint = Endpoint(rig, stream.sink(subject=f"{stream.name}.{{subject}}"))
    assert [endpoint.post(f"/publish/{path}").status for path in ["a.b", "a/b", "*/%3E", "a%20b%0D%0A"]] == [200] * 4
    assert [record.key for record in collect(stream, 4)] == [b"a.b", b"a.b", b"%2A.%3E", b"a%20b%0D%0A"]
    assert endpoint.post("/publish/a..b").status == 422
    assert [endpoint.post("/publish/a", bytes(size)).status for size in [5000, 2 << 20]] == [413, 413]
    assert endpoint.post("/request/a").status == 404
    assert stream.progress() == 4
    assert endpoint.post("/publish/a").status == 200


def test_endpoint_without_broker(rig: Rig) -> None:
    stream = rig.stream()
    endpoint = Endpoint(rig, stream.sink())
    rig.broker.kill()
    response = endpoint.post("/publish/a")
    assert response.status == 503 and int(response.headers["Retry-After"]) > 0
    rig.broker.start()
    until("the endpoint accepts again", lambda: endpoint.post("/publish/a").status == 200)


def test_endpoint_core_publish_and_request(rig: Rig) -> None:
    client, seen = rig.broker.client, []

    async def note(message: Msg) -> None:
        seen.append((message.subject, message.data))

    async def answer(message: Msg) -> None:
        await client.publish(message.reply, message.data.upper(), headers={"Content-Type": "text/x-loud"})

    rig.broker.subscribe("events.>", note)
    rig.broker.subscribe("service.silent", note)
    rig.broker.subscribe("service.shout", answer)
    endpoint = Endpoint(rig, {"nats": {"subject": "events.{subject}"}}, request={"subject": "service.{subject}", "timeout": "5s"})
    assert endpoint.post("/publish/a", b"event").status == 202
    assert until("the event has arrived", lambda: seen) == [("events.a", b"event")]
    reply = endpoint.post("/request/shout", b"hello")
    assert (reply.status, reply.body, reply.headers["Content-Type"]) == (200, b"HELLO", "text/x-loud")
    assert endpoint.post("/request/shout", token="wrong").status == 401
    assert endpoint.post("/request/nobody").status == 503
    assert endpoint.post("/request/silent").status == 504


def test_endpoint_keeps_application_headers_and_the_query(rig: Rig) -> None:
    stream, names = rig.stream(), ["Expected-Version", "Connection-Id", "Accepted-At", "Upgrade-Plan", "Webhook-Id"]
    assert Endpoint(rig, stream.sink()).post("/publish/a?b=c%20d", headers=dict.fromkeys(names, "1")).status == 200
    [record] = collect(stream, 1)
    assert [record.header(name) for name in [*names, "Http-Query", "Accept-Encoding"]] == [*[b"1"] * len(names), b"b=c%20d", None]


def test_endpoint_refuses_a_reused_idempotency_key(rig: Rig) -> None:
    endpoint = Endpoint(rig, rig.stream().sink())
    requests = [("/publish/a", b"1"), ("/publish/a", b"2"), ("/publish/b", b"1"), ("/publish/a", b"1")]
    assert [endpoint.post(path, body, {"Idempotency-Key": "k"}).status for path, body in requests] == [200, 422, 422, 200]
