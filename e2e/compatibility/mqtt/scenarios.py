"""What clients do. Each scenario yields its observations, which must be the same on both servers."""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.subscribeoptions import SubscribeOptions

from mqtt_rig import END, Application, Device, Server, properties

Observations = Iterator[object]
Scenario = Callable[[Server], Observations]

TOPICS = ["a", "A", "a/", "/a", "/", "a/b", "a//b", "a/b/c", "a.b", "a./.b", "é/ü", "$a/b"]


def qos_levels(server: Server) -> Observations:
    publisher = Device(server, "publisher")
    for granted in range(3):
        device = Device(server, f"device{granted}")
        yield device.subscribe(f"t/{granted}", granted)
        for qos in range(3):
            yield publisher.publish(f"t/{granted}", bytes(range(256)) * qos, qos)
            yield device.receive()


def filters(server: Server) -> Observations:
    publisher, devices = Device(server, "publisher"), {}
    for number, text in enumerate(["#", "+", "+/+", "a/#", "a/+/b", "/#", "a.b", "$a/#"]):
        devices[text] = Device(server, f"device{number}")
        devices[text].subscribe(text, 0)
        devices[text].subscribe("$end", 0)
    for topic in TOPICS:
        publisher.publish(topic, "text", 0)
    publisher.publish("$end", END, 0)
    for text, device in devices.items():
        yield text, [message.topic for message in device.until_end()]


def retained(server: Server) -> Observations:
    publisher, live = Device(server, "publisher"), Device(server, "live")
    live.subscribe("t/#", 1)
    for topic, payload in [("t/a", "old"), ("t/a", "new"), ("t/b", "removed"), ("t/b", ""), ("t/c", "kept")]:
        publisher.publish(topic, payload, 1, retain=True)
        yield live.receive()
    publisher.disconnect()
    for qos in range(3):
        late = Device(server, f"late{qos}")
        late.subscribe("t/+", qos)
        yield sorted([late.receive(), late.receive()], key=lambda message: message.topic)


def sessions(server: Server) -> Observations:
    publisher, device = Device(server, "publisher"), Device(server, "device", persistent=True)
    yield device.session_present, device.subscribe("t/#", 1)
    device.disconnect()
    server.await_absence()
    for payload, qos in [("one", 1), ("two", 2), (END, 1)]:
        publisher.publish("t/a", payload, qos)
    device = Device(server, "device", persistent=True)
    yield device.session_present, [(message.payload, message.qos) for message in device.until_end()]
    yield device.unsubscribe("t/#"), device.unsubscribe("t/#")
    successor = Device(server, "device")
    device.closed()
    yield successor.session_present


def large_backlog(server: Server) -> Observations:
    publisher = Device(server, "publisher")
    device = Device(server, "device", persistent=True)
    device.subscribe("camera/#", 1)
    device.disconnect()
    server.await_absence()
    # Mosquitto queues at most 1,000 messages for a session.
    yield {publisher.publish("camera/1", f"{number:08}".encode() + bytes(100_000), 1) for number in range(800)}
    publisher.publish("camera/1", END, 1)
    yield [(int(it.payload[:8]), len(it.payload)) for it in Device(server, "device", persistent=True).until_end()]


def late_subscription(server: Server) -> Observations:
    """A message that one session keeps is not delivered to another that subscribes afterwards."""
    publisher = Device(server, "publisher")
    for name, topic in [("early", "t"), ("late", "other")]:
        device = Device(server, name, persistent=True)
        device.subscribe(topic, 1)
        device.disconnect()
    server.await_absence()
    publisher.publish("t", "old", 1)
    late = Device(server, "late", persistent=True)
    late.subscribe("t", 1)
    publisher.publish("t", "new", 1)
    publisher.publish("t", END, 1)
    for device in (late, Device(server, "early", persistent=True)):
        yield [message.payload for message in device.until_end()]


def redelivery(server: Server) -> Observations:
    publisher, device = Device(server, "publisher"), Device(server, "device", persistent=True, acknowledges=False)
    device.subscribe("t", 1)
    publisher.publish("t", "twice", 1)
    yield device.receive()
    device.vanish()
    yield Device(server, "device", persistent=True).receive()


def wills(server: Server) -> Observations:
    watcher = Device(server, "watcher")
    watcher.subscribe("will/#", 1)
    Device(server, "polite", will=("will/polite", "unsent", 1, False, None)).disconnect()
    for qos in range(3):
        Device(server, f"lost{qos}", will=(f"will/{qos}", "lost", qos, qos == 1, None)).vanish()
        yield watcher.receive()
    yield server.run("mosquitto_sub", "-t", "will/#", "-C", "1", "-F", "%t %r %p")


def command_line(server: Server) -> Observations:
    session = ["-i", "device", "-c", "-q", "1", "-t", "t/#"]
    server.run("mosquitto_sub", *session, "-E")
    server.run("mosquitto_pub", "-t", "t/one", "-q", "1", "-m", "first", "--repeat", "3")
    server.run("mosquitto_pub", "-t", "t/two", "-q", "2", "-n")
    yield server.run("mosquitto_sub", *session, "-C", "4", "-F", "%t %q %l %p")
    server.run("mosquitto_pub", "-t", "kept", "-q", "1", "-r", "-m", "x" * 70_000)
    yield server.run("mosquitto_sub", "-t", "+", "-C", "1", "-F", "%t %q %r %l")


def command_line_request(server: Server) -> Observations:
    service = Device(server, "service")
    service.subscribe("question", 1)
    with ThreadPoolExecutor() as pool:
        data = ["-D", "publish", "correlation-data", "7", "-D", "publish", "user-property", "a", "b"]
        answer = pool.submit(server.run, "mosquitto_rr", "-t", "question", "-e", "answer/1", "-m", "?", *data, "-F", "%t %D %C %P %p")
        request = service.receive()
        yield request
        echoed = {name: request.properties[name] for name in ("CorrelationData", "UserProperty")}
        service.publish(request.properties["ResponseTopic"], "!", 0, False, ContentType="text/plain", **echoed)
        yield answer.result()


def message_properties(server: Server) -> Observations:
    publisher, device = Device(server, "publisher"), Device(server, "device")
    device.subscribe("t/#", 2, SubscriptionIdentifier=300)
    for qos in range(3):
        publisher.publish(
            "t/a b/*",
            "text",
            qos,
            PayloadFormatIndicator=1,
            ContentType=" text/plain; 100%",
            ResponseTopic="answer.to/>",
            CorrelationData=bytes(range(256)),
            UserProperty=[("z", "1"), ("a: b", " é "), ("z", "2"), ("Nmqtt-Pub", "2"), ("empty", "")],
        )
        yield device.receive()


def reason_codes(server: Server) -> Observations:
    device = Device(server, "device")
    yield device.publish("nobody", "", 1)
    yield device.unsubscribe("never")


def subscription_options(server: Server) -> Observations:
    publisher = Device(server, "publisher")
    publisher.publish("t/kept", "kept", 1, retain=True)
    choices = [SubscribeOptions(1, noLocal=True), SubscribeOptions(1, retainAsPublished=True)]
    for options in choices + [SubscribeOptions(1, retainHandling=handling) for handling in (1, 2)]:
        device = Device(server, "device")
        for _ in range(2):
            device.subscribe("t/#", 1, options)
        device.publish("t/own", "own", 1)
        publisher.publish("t/kept", "kept", 1, retain=True)
        publisher.publish("t/end", END, 1)
        yield device.until_end()
        device.disconnect()


def shared_subscriptions(server: Server) -> Observations:
    publisher, members = Device(server, "publisher"), [Device(server, f"member{number}") for number in range(3)]
    for member, group in zip(members, ["pair", "pair", "single"], strict=True):
        yield member.subscribe(f"$share/{group}/t/+", 1)
        member.subscribe("end", 1)
    for number in range(20):
        publisher.publish("t/a", f"{number:02}", number % 2)
    publisher.publish("end", END, 1)
    first, second, single = ([message.payload for message in member.until_end()] for member in members)
    yield sorted(first + second), sorted(single)


def aliases_and_packet_size(server: Server) -> Observations:
    publisher, device = Device(server, "publisher"), Device(server, "device", MaximumPacketSize=100)
    device.subscribe("t/#", 1)
    for topic, payload in [("t/a", "named"), ("", "x" * 200), ("", "aliased"), ("t/b", "renamed"), ("", END)]:
        publisher.publish(topic, payload, 1, TopicAlias=1)
    yield device.until_end()


def expiry(server: Server) -> Observations:
    publisher, watcher = Device(server, "publisher"), Device(server, "watcher")
    watcher.subscribe("will", 1)
    device = Device(server, "device", persistent=True)
    device.subscribe("t", 1)
    device.disconnect()
    Device(server, "brief", persistent=True, SessionExpiryInterval=1).disconnect()
    for payload, seconds in [("short", 1), ("long", 600), (END, 600)]:
        publisher.publish("t", payload, 1, MessageExpiryInterval=seconds)
    will = ("will", "delayed", 1, False, properties(PacketTypes.WILLMESSAGE, WillDelayInterval=4))
    lost = time.monotonic()
    Device(server, "lost", persistent=True, will=will).vanish()
    yield watcher.receive().payload, time.monotonic() - lost > 2
    yield [(it.payload, it.properties["MessageExpiryInterval"] < 600) for it in Device(server, "device", persistent=True).until_end()]
    yield Device(server, "brief", persistent=True).session_present


def to_nats(server: Server) -> Observations:
    device = Device(server, "device")
    application = Application(server)
    for number, topic in enumerate(TOPICS):
        device.publish(topic, topic, number % 3, retain=number % 2 == 1)
        yield application.receive()
    Device(server, "lost", will=("will/a", "lost", 1, False, None)).vanish()
    yield application.receive()


def from_nats(server: Server) -> Observations:
    device, application = Device(server, "device"), Application(server)
    device.subscribe("t/#", 1)
    for subject in ["t", "t.a.b", "t./.a", "t.a./", "t.a//b", "t.a/b", "t.é", "other"]:
        application.publish(subject, subject)
    application.publish("t", END)
    yield device.until_end()


def sparkplug(server: Server) -> Observations:
    host, birth, death = Device(server, "host"), "spBv1.0/group/NBIRTH/node", "spBv1.0/group/NDEATH/node"
    host.subscribe("spBv1.0/#", 1)
    node = Device(server, "node", will=(death, "\x08\x01\x18\x07", 1, False, None))
    node.publish(birth, "born", 0)
    yield host.receive()
    node.vanish()
    stamped = host.receive()
    yield stamped.topic, len(stamped.payload), stamped.payload[-2:]
    yield server.run("mosquitto_sub", "-t", "$sparkplug/#", "-C", "1", "-F", "%t %r %p")


COMMON: list[Scenario] = [qos_levels, filters, retained, sessions, large_backlog, late_subscription, wills, command_line]
VERSION_5: list[Scenario] = [
    # nats-server sends a message again only after ack_wait, not when the client reconnects.
    redelivery,
    command_line_request,
    message_properties,
    reason_codes,
    subscription_options,
    shared_subscriptions,
    aliases_and_packet_size,
    expiry,
]
WITH_NATS: list[Scenario] = [to_nats, from_nats, sparkplug]
