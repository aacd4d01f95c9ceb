import asyncio
import logging
import time

from nats.errors import Error
from nats.js import JetStreamContext
from nats.js.api import PubAck
from nats.js.errors import APIError

log = logging.getLogger(__name__)


async def publish(js: JetStreamContext, order_id: str, order: bytes) -> PubAck:
    deadline = time.monotonic() + 60  # within the stream's duplicate window
    headers = {"Nats-Msg-Id": order_id}
    pause = 0.1
    while True:
        try:
            return await js.publish("orders.placed", order, timeout=2, headers=headers)
        except Error as error:
            final = isinstance(error, APIError) and error.code not in (429, 503)
            if final or time.monotonic() > deadline:
                raise
            log.warning("retrying %s: %s", order_id, error)
        await asyncio.sleep(pause)
        pause = min(2 * pause, 2)
