"""An MQTT 3.1.1 device that subscribes and never returns."""

import socket

from weirkit import HOST

CONNECT, SUBSCRIBE, DISCONNECT = 0x10, 0x82, 0xE0
# The protocol level, the flags for a username and a password without a clean session, and no keep-alive.
CONNECT_OPTIONS = b"\x04\xc0\x00\x00"
PACKET_ID, QOS_1 = b"\x00\x01", b"\x01"
CONNACK = b"\x20\x02\x00\x00"
SUBACK = b"\x90\x03" + PACKET_ID + QOS_1
TIMEOUT = 30


def string(text: str) -> bytes:
    return len(text.encode()).to_bytes(2) + text.encode()


def packet(kind: int, body: bytes) -> bytes:
    head, length = bytearray([kind]), len(body)
    while length >= 0x80:
        length, low = divmod(length, 0x80)
        head.append(low | 0x80)
    return bytes([*head, length]) + body


def abandon_session(port: int, token: str, client_id: str, topic: str) -> None:
    login = string("MQTT") + CONNECT_OPTIONS + string(client_id) + string("device") + string(token)
    subscription = PACKET_ID + string(topic) + QOS_1
    with socket.create_connection((HOST, port), TIMEOUT) as connection, connection.makefile("rb") as reader:
        for request, expected in ((packet(CONNECT, login), CONNACK), (packet(SUBSCRIBE, subscription), SUBACK)):
            connection.sendall(request)
            response = reader.read(len(expected))
            assert response == expected, response
        connection.sendall(packet(DISCONNECT, b""))
