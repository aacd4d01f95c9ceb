import os
import ssl
from collections.abc import Awaitable, Callable

import nats
from nats.aio.client import Client


async def connect(on_close: Callable[[], Awaitable[None]]) -> Client:
    ca = os.environ.get("NATS_CA")
    return await nats.connect(
        os.environ["NATS_URL"],
        name="bookshop",
        user_credentials=os.environ["NATS_CREDS"],  # read at every reconnect
        tls=ssl.create_default_context(cafile=ca) if ca else None,
        max_reconnect_attempts=-1,
        ping_interval=5,
        closed_cb=on_close,
    )
