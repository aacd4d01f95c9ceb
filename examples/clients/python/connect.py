import os
import ssl
from collections.abc import Awaitable, Callable
from pathlib import Path

import nats
from nats.aio.client import Client


async def connect(on_close: Callable[[], Awaitable[None]]) -> Client:
    return await nats.connect(
        os.environ["NATS_URL"],
        name="bookshop",
        user_credentials=os.environ["NATS_CREDS"],  # read at every reconnect
        tls=tls_context(),
        max_reconnect_attempts=-1,
        ping_interval=5,
        closed_cb=on_close,
    )


def tls_context() -> ssl.SSLContext | None:
    ca = Path(os.environ.get("NATS_CA", ""))  # absent with plaintext or a public CA
    return ssl.create_default_context(cafile=ca) if ca.is_file() else None
